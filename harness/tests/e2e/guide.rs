//! Runs the commands of the manual, as a reader would.
//!
//! A test of the command line (`harness/src/cli/documented.rs`) parses every command. This module runs them as follows:
//!
//! - the `console` blocks in `README.md`, the tutorials and `MODELS.md`: always, in order, and the actual output is
//!   compared with the page. `images::shop` runs those with the example shop
//! - `list`, `explain` and the like: always
//! - `runs`, `export`, `serve`, `suite FILE`, on a small store and suite: always
//! - `rerun`: always, but with one run unless `SQUALL_LONG` is set
//! - the first command of each table of violations in `MODELS.md`: always
//! - the other commands of those tables, and each `test` and `demo` of the reference KV: only with `SQUALL_LONG`
//! - commands that need the reader's files or machines, or that take hours: never

use std::env;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use super::squall::{Folder, SQUALL, Said, said_within};
use squall_testkit::pages::{Named, commands, pages};
use squall_testkit::{has, runs_long_tests, skip};

fn is_night() -> bool {
    env::var_os("SQUALL_LONG").is_some()
}

pub(crate) fn page(name: &str) -> String {
    let path = pages().into_iter().find(|path| path.ends_with(name)).expect("a page");
    std::fs::read_to_string(path).expect("a page")
}

/// The part of a page from a heading to the next one.
pub(crate) fn section(name: &str, heading: &str) -> String {
    let page = page(name);
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect("the heading");
    rest.split("\n#").next().unwrap_or_default().to_owned()
}

/// The commands in a page's transcripts, each with the output lines that the page shows for it.
fn transcripts(page: &str) -> Vec<(&str, Vec<&str>)> {
    let mut steps: Vec<(&str, Vec<&str>)> = Vec::new();
    for block in page.split("\n```console\n").skip(1) {
        for line in block.split("\n```").next().unwrap_or_default().lines() {
            match line.strip_prefix("$ ") {
                Some(command) => steps.push((command, Vec::new())),
                None => steps.last_mut().expect("a command comes first").1.push(line),
            }
        }
    }
    steps
}

/// Runs a command line from a page, in a shell that has `squall` on its PATH and the repository in `$CLONE`.
fn in_shell(mut shell: Command, line: &str) -> Said {
    let own = Path::new(SQUALL).parent().expect("a folder").to_path_buf();
    let others = env::var_os("PATH").unwrap_or_default();
    let path = env::join_paths(std::iter::once(own).chain(env::split_paths(&others))).expect("a path");
    shell.args(["-c", line]).env("PATH", path).env("CLONE", squall_testkit::workspace());
    // The hunts of the manual end at a finding, long before this.
    said_within(shell.spawn().expect("a shell"), Duration::from_secs(15 * 60))
}

fn follow(name: &str, text: &str) {
    let folder = Folder::new();
    follow_in(&folder, || folder.command("sh"), name, text);
}

/// Runs the transcripts of a page in one folder. The output must contain the page's lines in order; each line is
/// compared up to its `…`.
pub(crate) fn follow_in(folder: &Folder, shell: impl Fn() -> Command, name: &str, text: &str) {
    let steps = transcripts(text);
    assert!(steps.len() > 1, "{name}: {steps:?}");
    for (command, answer) in steps {
        let is_invalid = answer.first().is_some_and(|line| line.starts_with("INVALID"));
        let fails = is_invalid || answer.first().is_some_and(|line| line.starts_with("WRONG"));
        let run = |line: &str| in_shell(shell(), line);
        let said = if is_invalid {
            folder.until_race(command, run)
        } else {
            folder.repeated(command, |_| true, run)
        };
        let mut lines = said.stdout.lines();
        for expected in &answer {
            let begins = expected.split('…').next().unwrap_or_default();
            assert!(lines.any(|line| line.starts_with(begins)), "{name}: $ {command}\n{expected}\n{said:#?}");
        }
        assert_eq!(said.code, i32::from(fails), "{name}: $ {command}\n{said:#?}");
    }
}

/// README's commands for an application are a part of the tutorial's.
#[test]
fn the_tutorial_leads_from_a_double_charge_to_a_test_that_needs_its_call() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, page) = (Folder::new(), page("APPLICATION.md"));
    let steps = page.split_once("\n## 5. ").expect("a fifth step").0;
    assert!(
        transcripts(&section("README.md", "I have an application"))
            .iter()
            .all(|it| transcripts(steps).contains(it))
    );
    let shell = || {
        let mut shell = folder.command("sh");
        shell.env_remove("SQUALL_RATE");
        shell
    };
    follow_in(&folder, shell, "APPLICATION.md", steps);
    in_shell(
        shell(),
        "rm -r results && ! grep -e results -e nodes *.squall.toml && sed -i s,/charges,/pay, app.py",
    )
    .code(0);
    in_shell(shell(), "squall suite *.squall.toml").code(1).says("UNKNOWN").says("/pay");
}

#[test]
fn the_readme_leads_the_builder_of_a_database_to_a_finding() {
    if has(&["python3"]) {
        follow("README.md", &section("README.md", "I build a database or a queue"));
    }
}

#[test]
fn the_readme_leads_from_existing_tests_and_histories_to_a_finding() {
    if has(&["python3"]) {
        // The repository may be below /tmp, of which nodes see only the folder in which squall was started.
        let folder = Folder::new();
        in_shell(folder.command("sh"), "mkdir harness && cp -R \"$CLONE/harness/examples\" harness").code(0);
        let text = section("README.md", "I have tests or histories already").replace("$CLONE", "$PWD");
        follow_in(&folder, || folder.command("sh"), "README.md", &text);
    }
}

/// The steps of the tutorial that need only Python, and the rest, which needs NATS.
fn tutorial() -> (String, String) {
    let page = page("START.md");
    let (toy, nats) = page.split_once("\n## 4. ").expect("a fourth step");
    (toy.to_owned(), nats.to_owned())
}

#[test]
fn the_tutorial_ends_at_a_real_bug_in_nats() {
    if in_shell(Folder::new().command("sh"), "/usr/sbin/nats-server --version").stdout.contains("v2.9.10") {
        follow("START.md", &tutorial().1);
    } else {
        skip("needs NATS 2.9.10, as in Debian 12");
    }
}

#[test]
fn the_first_bug_in_a_custom_system_is_found_as_the_guide_says() {
    if has(&["python3"]) {
        follow("START.md", &tutorial().0);
    }
}

#[test]
fn models_are_broken_as_the_page_says() {
    follow("MODELS.md", &page("MODELS.md"));
}

/// The prerequisites of a command, apart from squall.
#[derive(PartialEq)]
enum Needs {
    Nothing,
    Minutes,
    More,
}

fn needs(named: &Named) -> Needs {
    let words: Vec<&str> = named.words.iter().map(String::as_str).collect();
    let is_placeholder = |word: &&str| *word == "…" || word.chars().all(|c| c.is_ascii_uppercase());
    let reader = ["--env", "--running", "--replay", "--schedule", "--seed", "--bin", "--test"];
    let target = words.iter().position(|word| *word == "-t").map_or("refkv", |at| words[at + 1]);
    match words[..] {
        [_] if named.mentioned => Needs::More,
        _ if words.iter().any(|word| is_placeholder(word) || reader.contains(word)) => Needs::More,
        ["list" | "completions", ..] | ["explain", _, ..] => Needs::Nothing,
        ["test", _, ..] | ["demo", ..] if target == "refkv" => Needs::Minutes,
        _ => Needs::More,
    }
}

#[test]
fn commands_that_need_nothing_but_squall_do_what_the_pages_say() {
    let folder = Folder::new();
    let quick: Vec<Named> = commands().into_iter().filter(|named| needs(named) == Needs::Nothing).collect();
    assert!(quick.len() > 10, "{quick:?}");
    for named in quick {
        assert_eq!(folder.squall(&named.words.join(" ")).code, 0, "{}", named.at);
    }
}

#[test]
fn tests_and_demos_in_the_manual_reach_a_verdict() {
    if !runs_long_tests() {
        return;
    }
    let folder = Folder::new();
    // The models have tests of their own, and the reference of flags only mentions parts of commands.
    let is_left_out =
        |named: &Named| ["MODELS.md", "COMMANDS.md"].iter().any(|page| named.at.starts_with(page));
    let is_wanted = |named: &Named| needs(named) == Needs::Minutes && !is_left_out(named);
    for named in commands().into_iter().filter(is_wanted) {
        // Accept any verdict: this only tests that the command runs.
        let said = folder.squall_once(&named.words.join(" "));
        assert!(said.code <= 2, "{}: {said:#?}", named.at);
    }
}

/// Runs these rows of each table of commands that break a model.
fn break_models(rows: Range<usize>) {
    let page = page("MODELS.md");
    for table in page.split("\n\n").filter(|block| block.contains("| on a running system |")) {
        let breaking = table.lines().filter_map(|row| row.strip_suffix("` |")?.rsplit_once("| `squall "));
        let breaking: Vec<&str> = breaking.map(|(_, command)| command).collect();
        assert!(breaking.len() > 1, "{table}");
        for command in breaking.iter().take(rows.end).skip(rows.start) {
            Folder::new().squall_finds_race(command);
        }
    }
}

#[test]
fn a_running_system_breaks_the_first_model_of_each_table_as_the_page_says() {
    break_models(0..1);
}

#[test]
fn a_running_system_breaks_every_other_model_as_the_page_says() {
    if runs_long_tests() {
        break_models(1..usize::MAX);
    }
}

/// The runnable form of a documented command on stored runs or a suite file, with `7f3a` in place of the reader's run.
fn on_stored_runs(named: &Named) -> Option<String> {
    let is_run = |word: &str| word.starts_with("RUN") || word.contains("-refkv-");
    let words: Vec<&str> = named.words.iter().map(|word| if is_run(word) { "7f3a" } else { word }).collect();
    match words[..] {
        // These runs are valid, and a bug report needs an anomaly.
        ["export", .., "issue"] => None,
        // These need a deterministic run, so the module `deterministic` tests them.
        ["rerun", _, "--hold-at" | "--from" | "--ordinary", ..] => None,
        ["rerun", run, ..] if !is_night() => Some(format!("rerun {run} --runs 1")),
        ["runs" | "serve", ..] | ["export" | "rerun", _, ..] | ["suite", "ci.toml", ..] => {
            Some(words.join(" ").replace("FORM", "csv"))
        }
        _ => None,
    }
}

/// Starts the run browser on a free port, and returns its list of runs.
fn served(folder: &Folder) -> std::io::Result<String> {
    let mut server = folder.command(SQUALL).args(["serve", "--listen", "127.0.0.1:0"]).spawn()?;
    let mut output = BufReader::new(server.stdout.take().expect("a pipe"));
    let mut ask = || {
        let (mut line, mut answer) = (String::new(), String::new());
        output.read_line(&mut line)?;
        let address =
            line.split("http://").nth(1).and_then(|rest| rest.split('/').next()).unwrap_or_default();
        let mut stream = TcpStream::connect(address)?;
        write!(stream, "GET /api/runs HTTP/1.0\r\nHost: {address}\r\n\r\n")?;
        stream.read_to_string(&mut answer).map(|_| answer)
    };
    let answer = ask();
    server.kill()?;
    server.wait()?;
    answer
}

#[test]
fn commands_on_stored_runs_and_suites_work_as_the_pages_write_them() {
    let folder = Folder::new();
    folder.write("ci.toml", "workload = \"append\"\nnodes = 1\ntime-limit = \"1s\"\nseed = 2\n");
    for seed in ["7f3a0000", "1"] {
        folder.squall(&format!("test -w append --nodes 1 --time-limit 1s --seed {seed}")).code(0);
    }
    let lines: std::collections::BTreeSet<String> = commands().iter().filter_map(on_stored_runs).collect();
    for kind in ["export", "rerun", "runs", "serve", "suite"] {
        assert!(lines.iter().any(|line| line.starts_with(kind)), "no page has {kind}");
    }
    for line in lines {
        if line.starts_with("serve") {
            assert!(served(&folder).unwrap().contains("refkv-append-7f3a"));
        } else {
            // A fixed seed keeps new runs from being named 7f3a, too.
            let seed = if line.starts_with("rerun") { " --seed 1" } else { "" };
            let said = folder.squall(&format!("{line}{seed}"));
            assert_eq!(said.code, 0, "squall {line}: {said:#?}");
        }
    }
}
