//! The manual documents every key that the parser of target files accepts.

use std::fs;
use std::path::Path;

use super::spec::Spec;

/// Each table of a target file, and the page that documents its keys.
const TABLES: [(&str, &str); 11] = [
    ("", "reference/TARGET-FILE.md"),
    ("[[process]]", "reference/TARGET-FILE.md"),
    ("[cluster]", "reference/TARGET-FILE.md"),
    ("[ready]", "reference/TARGET-FILE.md"),
    ("[settled]", "reference/TARGET-FILE.md"),
    ("[crashes]", "reference/TARGET-FILE.md"),
    ("[hunt]", "reference/TARGET-FILE.md"),
    ("[client]", "reference/TARGET-FILE.md"),
    ("[client.login]", "reference/LOGIN.md"),
    ("[client.http.register.read]", "guide/HTTP-SQL.md"),
    ("[running]", "guide/RUNNING.md"),
];

/// The keys that a table accepts. Serde lists them in its error for an unknown key.
fn keys(table: &str) -> Vec<String> {
    let error = toml::from_str::<Spec>(&format!("{table}\nno-such-key = 1\n")).unwrap_err();
    let (_, expected) = error.message().split_once("expected").unwrap_or_else(|| panic!("{table}: {error}"));
    expected.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn the_manual_documents_every_key() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../harness/docs");
    for (table, page) in TABLES {
        let text = fs::read_to_string(docs.join(page)).unwrap();
        let keys = keys(table);
        assert!(keys.len() > 1, "{table}: {keys:?}");
        for key in keys {
            let forms = [
                format!("`{key}`"),
                format!("[{key}]"),
                format!("`{key}="),
                format!("`{key} = "),
                format!("\n{key} = "),
            ];
            assert!(forms.iter().any(|form| text.contains(form.as_str())), "{page} lacks `{key}` of {table}");
        }
    }
}
