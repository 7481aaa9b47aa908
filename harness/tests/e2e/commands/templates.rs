//! The clients that `squall new client` generates work unchanged, and `squall client` diagnoses a broken client.

use squall_testkit::has;
use std::fs;

use crate::servers::Server;
use crate::squall::{Folder, Said, ended};

/// Generates a client, and runs the commands that `squall new client` prints as the next steps.
fn works_at_once(language: &str, program: &str) {
    if !has(&[program]) {
        return;
    }
    let folder = Folder::new();
    let said = folder.squall(&format!("new client --lang {language}")).code(0);
    for next in said.stdout.lines().filter_map(|line| line.strip_prefix("next     ")) {
        let words: Vec<&str> = next.split(' ').collect();
        match words[..] {
            ["squall", "test", ..] => {
                let run = folder.squall(&next["squall ".len()..]).code(0);
                assert!(run.stdout.starts_with("VALID  register: "), "{run:#?}");
            }
            ["squall", ..] => {
                let tried = folder.squall(&next["squall ".len()..]).code(0);
                assert!(tried.stdout.ends_with("6 of 6 answers are right\n"), "{tried:#?}");
            }
            _ => drop(ended(folder.command(words[0]).args(&words[1..])).code(0)),
        }
    }
    let again = folder.squall(&format!("new client --lang {language}")).code(254);
    assert!(again.stderr.contains("already exists"), "{again:#?}");
}

#[test]
fn a_new_client_works_at_once_in_python() {
    works_at_once("python", "python3");
}

#[test]
fn a_new_client_works_at_once_in_javascript() {
    works_at_once("javascript", "node");
}

#[test]
fn a_new_client_works_at_once_in_java() {
    works_at_once("java", "javac");
}

#[test]
fn a_new_client_works_at_once_in_go() {
    works_at_once("go", "go");
}

#[test]
fn mistakes_in_a_client_are_explained() {
    if !has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    folder.squall("new client --lang python").code(0);
    let typed = folder.squall_reading("client system.toml -", "write [1,5]\nread [1,null]\n").code(0);
    assert!(typed.stdout.contains("ok [1,5]"), "{typed:#?}");
    let text = fs::read_to_string(folder.path().join("client.py")).unwrap();
    let broken = [
        (r#"command == "cas" and"#, r#"command == "never" and"#, "wrong: it must fail"),
        (
            r#"[key, system.ask("get", name)]"#,
            r#"system.ask("get", name)"#,
            "the value has the form [1, value]",
        ),
        ("import json\n", "import no_such_module\n", "No module named 'no_such_module'"),
    ];
    for (right, wrong, told) in broken {
        assert!(text.contains(right));
        folder.write("client.py", text.replacen(right, wrong, 1));
        let said = folder.squall("client system.toml");
        assert!(said.code != 0 && format!("{}{}", said.stdout, said.stderr).contains(told), "{said:#?}");
    }
}

/// Regression: the templates recorded an exception in a read as `fail`, which hid the store's garbled answers.
#[test]
fn an_exception_in_a_new_client_is_a_doubt() {
    let languages = [
        ("python", "python3", "client.py", "{answer}\\n", "{answer.replace('3', 'x')}\\n"),
        ("javascript", "node", "client.js", "(word))))}", "(word)))).replace('3', 'x')}"),
        ("go", "go", "client.go", "string(text))", "strings.Replace(string(text), \"3\", \"x\", 1))"),
        (
            "java",
            "javac",
            "Client.java",
            "return answer;",
            "return answer.substring(answer.equals(\"3\") ? 2 : 0);",
        ),
    ];
    let tried = if squall_testkit::runs_long_tests() { 4 } else { 2 };
    for (language, program, file, right, wrong) in languages.into_iter().take(tried) {
        if !has(&[program]) {
            continue;
        }
        let folder = Folder::new();
        folder.squall(&format!("new client --lang {language}")).code(0);
        let text = fs::read_to_string(folder.path().join(file)).unwrap();
        folder.write(file, text.replace(right, wrong));
        compile(&folder, language);
        let has_mistake = |said: &Said| said.stdout.contains("client:read");
        let said = folder.squall_until("test -t system.toml --rate 200 --time-limit 1s", has_mistake);
        said.code(2).says("client:read");
    }
}

fn compile(folder: &Folder, language: &str) {
    if language == "go" {
        ended(folder.command("go").args(["build", "client.go"])).code(0);
    } else if language == "java" {
        ended(folder.command("javac").args(["-d", "classes", "Client.java"])).code(0);
    }
}

/// Regression: `within` was ignored in an `after` step, and the time-out counted as an internal error of squall.
#[test]
fn after_times_out_by_its_own_limit() {
    if !has(&["python3"]) {
        return;
    }
    let folder = Folder::new();
    folder.squall("new client --lang python").code(0);
    let text = fs::read_to_string(folder.path().join("system.toml")).unwrap();
    // This step would succeed on its third attempt.
    let after =
        r#"after = { run = ["sh", "-c", "echo >> tries; wc -l < tries"], contains = "3", within = "1ms" }"#;
    folder.write("system.toml", text.replace("[ready]", &format!("{after}\n[ready]")));
    let said = folder.squall("test -t system.toml --time-limit 1s").code(4);
    assert!(said.stderr.contains("`after` of process toy timed out"), "{said:#?}");
}

#[test]
fn runs_on_one_store_have_their_own_keys_in_python() {
    runs_have_their_own_keys_and_remove_them("python", "python3", "python3 client.py");
}

#[test]
fn runs_on_one_store_have_their_own_keys_in_javascript() {
    runs_have_their_own_keys_and_remove_them("javascript", "node", "node client.js");
}

#[test]
fn runs_on_one_store_have_their_own_keys_in_java() {
    if squall_testkit::runs_long_tests() {
        runs_have_their_own_keys_and_remove_them("java", "javac", "java -cp classes Client");
    }
}

#[test]
fn runs_on_one_store_have_their_own_keys_in_go() {
    runs_have_their_own_keys_and_remove_them("go", "go", "./client");
}

/// Regression: only register keys included the run's name, so a second run was invalid. Also, `[ready]` probed port
/// 7000 instead of the given one.
fn runs_have_their_own_keys_and_remove_them(language: &str, program: &str, toy: &str) {
    if !has(&[program]) {
        return;
    }
    let all = ["set", "register", "counter", "queue", "append"];
    let is_whole = language == "python" || std::env::var_os("SQUALL_LONG").is_some();
    for workload in if is_whole { &all[..] } else { &all[..1] } {
        let folder = Folder::new();
        folder.squall(&format!("new client --lang {language} -w {workload}")).code(0);
        compile(&folder, language);
        let text = fs::read_to_string(folder.path().join("system.toml")).unwrap();
        folder.write("system.toml", text.replace("\"client.py", "\"{folder}/client.py"));
        folder.write("toy.sh", format!("SQUALL_PORT=$1 exec {toy} toy"));
        let server = Server::start(&folder, "sh toy.sh PORT");
        let run = format!(
            "test -t system.toml -w {workload} -c 2 --time-limit 1s --running 127.0.0.1:{}",
            server.port
        );
        for _ in 0..2 {
            let said = folder.squall_once(&run);
            // A busy machine may perform too few operations in a second for a verdict.
            assert!(said.code == 0 || said.stdout.contains("too few"), "{language}: {said:#?}");
            assert!(!format!("{said:?}").contains("still on the cluster"), "{language}: {said:#?}");
        }
        if *workload == "set" {
            let quote = if language == "java" { "" } else { "\"" };
            let read = format!("members {quote}{}/all{quote}\n", folder.runs()[0].id());
            assert_eq!(server.says(&read), "[]\n", "{language}");
        }
    }
}
