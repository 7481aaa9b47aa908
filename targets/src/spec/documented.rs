//! Generates the manual's page of target-file keys from the doc comments of the schema.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use squall_testkit::pages::assert_generated;

use super::Spec;

const HEAD: &str = "# Keys of target files\n\n\
    This page is generated from the code. [Target files](TARGET-FILE.md) explains the keys with examples.\n";

/// A section of the page.
struct Table {
    title: &'static str,
    intro: &'static str,
    /// A header under which the parser accepts exactly these keys, and those of a step if the table is one.
    header: &'static str,
    /// The file under `src`, and the name of the struct that defines the keys.
    schema: (&'static str, &'static str),
}

const STEP: (&str, &str) = ("step/keys.rs", "Keys");

const TABLES: [Table; 20] = [
    Table { title: "Top level", intro: "", header: "", schema: ("spec/mod.rs", "Spec") },
    Table {
        title: "`[[process]]`",
        intro: "",
        header: "[[process]]",
        schema: ("spec/process.rs", "Process"),
    },
    Table { title: "`[cluster]`", intro: "", header: "[cluster]", schema: ("step/places.rs", "Listing") },
    Table {
        title: "Steps",
        intro: "Probes, `[[setup]]`, operations, rules and loads are [steps](TARGET-FILE.md#steps). A step has one of \
            `run`, `exec`, `url`, `sql`, `tcp` and `builtin`.",
        header: "[ready]",
        schema: STEP,
    },
    Table {
        title: "`[settled]`",
        intro: "The conditions that must hold [before the final reads](TARGET-FILE.md#waiting-for-a-settled-cluster).",
        header: "[settled]",
        schema: ("spec/mod.rs", "Settled"),
    },
    Table {
        title: "`[crashes]`",
        intro: "",
        header: "[crashes]",
        schema: ("../node/src/cluster/crashes.rs", "CrashRules"),
    },
    Table { title: "`[client]`", intro: "", header: "[client]", schema: ("spec/mod.rs", "ClientSpec") },
    Table {
        title: "`[client.login]`",
        intro: "Each key is also [an option for `-o`](LOGIN.md).",
        header: "[client.login]",
        schema: ("clients/login.rs", "LoginSpec"),
    },
    Table {
        title: "HTTP requests",
        intro: "The keys of each request under [`[client.http]`](../guide/HTTP-SQL.md).",
        header: "[client.http.register.read]",
        schema: ("clients/drivers/declared/request.rs", "Request"),
    },
    Table {
        title: "`[[rule]]`",
        intro: "A [rule](../guide/RULES.md#rules-without-a-program) is a [step](#steps) with these further keys.",
        header: "[[rule]]\nname = 'a'",
        schema: ("user_test/rules.rs", "RuleSpec"),
    },
    Table {
        title: "`[[load]]`",
        intro: "A [load](../guide/LOAD.md) is a [step](#steps) with these further keys.",
        header: "[[load]]\nname = 'a'",
        schema: ("user_test/load.rs", "LoadSpec"),
    },
    Table {
        title: "`[sdk]`",
        intro: "See [Set-ups written for Antithesis](../guide/ANTITHESIS.md).",
        header: "[sdk]",
        schema: ("user_test/sdk/spec.rs", "SdkSpec"),
    },
    Table {
        title: "`[custom.NAME]`",
        intro: "See [Custom faults](TARGET-FILE.md#custom-faults).",
        header: "[custom.a]",
        schema: ("spec/procedures/custom.rs", "CustomFault"),
    },
    Table {
        title: "Operations",
        intro: "Each `[maintenance.NAME]`, and each step of the next four tables, is an operation: a [step](#steps) \
            with this further key.",
        header: "[maintenance.a]",
        schema: ("spec/procedures/steps.rs", "Operation"),
    },
    Table {
        title: "`[upgrade]`",
        intro: "See [Upgrades, members and backups](../guide/OPERATIONS.md).",
        header: "[upgrade]",
        schema: ("spec/procedures/upgrade.rs", "UpgradeSpec"),
    },
    Table {
        title: "`[members]`",
        intro: "",
        header: "[members]",
        schema: ("spec/procedures/members.rs", "MembersSpec"),
    },
    Table {
        title: "`[flags]`",
        intro: "",
        header: "[flags]",
        schema: ("spec/procedures/flags.rs", "FlagsSpec"),
    },
    Table {
        title: "`[backup]`",
        intro: "",
        header: "[backup]",
        schema: ("spec/procedures/backup.rs", "BackupSpec"),
    },
    Table { title: "`[hunt]`", intro: "", header: "[hunt]", schema: ("spec/hunt.rs", "HuntSpec") },
    Table {
        title: "`[running]`",
        intro: "See [Test a running cluster](../guide/RUNNING.md).",
        header: "[running]",
        schema: ("spec/running.rs", "Spec"),
    },
];

/// The keys that the parser accepts under a header. Serde lists them in its error for an unknown key.
fn accepted_keys(header: &str) -> BTreeSet<String> {
    let error = toml::from_str::<Spec>(&format!("{header}\nno-such-key = 1\n")).unwrap_err();
    let (_, expected) = error.message().split_once("expected").unwrap_or_else(|| panic!("{header}: {error}"));
    expected.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

/// The keys that a struct defines, each with its doc comment.
fn documented_keys((file, name): (&str, &str)) -> Vec<(String, String)> {
    let source = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(file)).unwrap();
    let (_, rest) = source.split_once(&format!("struct {name} {{\n")).expect("the struct");
    let (mut keys, mut comment, mut is_key) = (Vec::new(), Vec::new(), true);
    for line in rest.lines().take_while(|line| *line != "}").map(str::trim) {
        if let Some(text) = line.strip_prefix("/// ") {
            comment.push(text);
        } else if line.starts_with("#[") {
            is_key &= line != "#[serde(skip)]" && !line.starts_with("#[serde(flatten");
        } else {
            let field = line.split(':').next().and_then(|left| left.split(' ').next_back()).expect("a field");
            if is_key {
                assert!(!comment.is_empty(), "{file}: `{field}` of {name} needs a doc comment");
                keys.push((field.trim_start_matches("r#").replace('_', "-"), comment.join(" ")));
            }
            (comment, is_key) = (Vec::new(), true);
        }
    }
    keys
}

#[test]
fn the_reference_has_every_key() {
    let mut page = HEAD.to_owned();
    for Table { title, intro, header, schema } in TABLES {
        let keys = documented_keys(schema);
        let of_step = if intro.contains("[step](#steps)") { documented_keys(STEP) } else { Vec::new() };
        assert_eq!(
            accepted_keys(header),
            keys.iter().chain(&of_step).map(|(key, _)| key.clone()).collect(),
            "{title}"
        );
        page += &format!("\n## {title}\n\n");
        if !intro.is_empty() {
            page += &format!("{intro}\n\n");
        }
        page.extend(keys.iter().map(|(key, comment)| format!("- `{key}`: {comment}\n")));
    }
    assert_generated("reference/KEYS.md", &page, "-p squall-targets --lib spec::documented");
}
