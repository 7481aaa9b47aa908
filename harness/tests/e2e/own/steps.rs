//! Each form of a step in each role.

use squall_testkit::has;

use crate::declared::has_postgres;
use crate::squall::Folder;

/// A server that logs its requests.
const WITNESS: &str = "argv = ['python3', '{folder}/witness.py']";

/// A database that logs its statements.
const POSTGRES: &str = r#"
user = "nobody"
path = "$PATH:/usr/lib/postgresql/*/bin"
init = ["initdb", "--no-sync", "-D", "{data}/pg", "-U", "postgres"]
argv = ["postgres", "-D", "{data}/pg", "-h", "*", "-k", "", "--hba_file={data}/hba", "--log_statement=all"]
[files]
hba = "host all all all trust"
"#;

/// A script that sends its second argument to the witness at the first.
const SAY: &str = "exec 3<> /dev/tcp/$1/8080 && echo $2 >&3 && cat <&3";

/// Each role, and the beginning of its table.
const ROLES: [(&str, &str); 8] = [
    ("ready", "[ready]"),
    ("primaries", "[primaries]"),
    ("settled", "[settled]\nprimaries = 1\n[settled.each]"),
    ("setup", "[[setup]]"),
    ("procedure", "[flags]\noptions.cache = ['2']\n[flags.reload]"),
    ("maintenance", "[maintenance.poke]"),
    ("rule", "[[rule]]\nname = 'own'"),
    ("load", "[[load]]\nname = 'own'"),
];

/// Uses a step in each role, and looks for its `trace` in the server's log. In both, `ROLE` stands for the role. Then
/// checks that a condition which the response does not meet breaks a rule and a load.
fn works_in_each_role(server: &str, step: &str, trace: &str) {
    let folder = Folder::new();
    folder.write("witness.py", include_str!("witness.py"));
    folder.write("say", SAY);
    let head = format!(
        "nodes = 1\noptions.cache = ['1', '2']\n[[process]]\nname = 'db'\nenv.CACHE = '{{cache}}'\n{server}\n"
    );
    let tables =
        ROLES.map(|(role, table)| format!("{table}\n{}\ncontains = 'seen'\n", step.replace("ROLE", role)));
    folder.write("db.toml", head.clone() + &tables.concat());
    let test = "test -t db.toml --rate 20 --time-limit 2s";
    folder
        .squall_with_faults(
            &format!("{test} -n maintenance,flags --interval 300ms"),
            &["maintenance", "flags"],
        )
        .code(0);
    let log = folder.latest().text("nodes/n1/db.log");
    for (role, _) in ROLES {
        assert!(log.contains(&trace.replace("ROLE", role)), "{role}: {log}");
    }

    let unmet = format!("name = 'own'\n{step}\ncontains = 'other'\n");
    folder.write(
        "db.toml",
        format!("{head}{}[[rule]]\n{unmet}[[load]]\n{unmet}must-succeed = true", tables[0]),
    );
    folder.squall(&format!("{test} --keep-going")).code(1);
    for rule in ["own", "own succeeds"] {
        assert_ne!(super::totals(&folder.latest(), rule)["false_count"], 0, "{rule}");
    }
}

#[test]
fn a_command_works_in_each_role() {
    if has(&["python3", "bash"]) {
        works_in_each_role(WITNESS, "run = 'bash say {ip} $WORD'\nenv.WORD = 'ROLE-{node}'", "ROLE-n1");
    }
}

#[test]
fn a_command_on_a_node_works_in_each_role() {
    if has(&["python3", "bash"]) {
        for step in [
            "exec = ['bash', '{folder}/say', '127.0.0.1', 'ROLE{data}']",
            "in = 'db'\nrun = 'bash {folder}/say 127.0.0.1 ROLE{data}'",
        ] {
            works_in_each_role(WITNESS, step, "ROLE/run/data");
        }
    }
}

#[test]
fn an_http_request_works_in_each_role() {
    if has(&["python3"]) {
        let step = "url = 'http://{ip}:8080/ROLE'\nmethod = 'DELETE'\nheaders.X-Api-Key = 'of-{node}'";
        works_in_each_role(WITNESS, step, "DELETE /ROLE HTTP/1.1 x-api-key: of-n1");
    }
}

#[test]
fn a_line_over_tcp_works_in_each_role() {
    if has(&["python3"]) {
        works_in_each_role(WITNESS, "tcp = 8080\nsay = 'ROLE-{node}'", "ROLE-n1");
    }
}

#[test]
fn a_query_works_in_each_role() {
    if has_postgres() {
        works_in_each_role(
            POSTGRES,
            "sql = \"SELECT 'seen', 'ROLE-{node}'\"\ndriver = 'postgres'",
            "ROLE-n1",
        );
    }
}

#[test]
fn each_role_keeps_its_working_folder_and_takes_a_time_limit() {
    let folder = Folder::new();
    std::fs::create_dir(folder.path().join("files")).unwrap();
    let file = "nodes = 1\nprocess = [{ name = 'db', argv = ['sleep', '600'] }]
        setup = [{ run = 'mkdir setup && sleep 600; true', timeout = '1s', within = '1h' }]
        rule = [{ name = 'a', run = 'touch rule' }]
        load = [{ name = 'b', run = 'mkdir load && sleep 600; true', timeout = '1s' }]";
    folder.write("files/db.toml", file);
    folder
        .squall("test -t files/db.toml --rate 10 --time-limit 3s --deterministic --seed 1 --accept errors:b")
        .code(0);
    for made in ["setup", "files/rule", "files/load"] {
        assert!(folder.path().join(made).exists(), "{made}");
    }
    assert!(folder.latest().history().iter().any(|event| event.error() == Some("timed out after 1 s")));
}
