//! Snapshots of the text and the JSON that squall prints, so that no change to them goes unnoticed.
//!
//! After an intended change, run `INSTA_UPDATE=always cargo test -p squall --test e2e output::` and review the diff.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use serde_json::Value;

use crate::squall::{Folder, SQUALL, Said, ended};

/// Checkers that no model has an example for, each with a small history. The operations do not overlap, and each is
/// written as `process f argument|result`.
const HISTORIES: &[(&str, &[&str])] = &[
    ("set", &["0 add 1|1", "0 add 2|2", "1 read nil|[2 7]"]),
    ("set-full", &["0 add 1|1", "1 read nil|[1]", "1 read nil|[]"]),
    ("counter", &["0 add 2|2", "1 read nil|5"]),
    ("pn-counter", &["0 add 2|2", "0 add -1|-1", "1 read nil|2"]),
    ("unordered-queue", &["0 enqueue 1|1", "1 dequeue nil|1", "1 dequeue nil|1"]),
    ("monotonic", &["0 inc nil|2", "1 read nil|1"]),
    ("fencing", &["0 acquire nil|2", "0 release nil|nil", "1 acquire nil|1"]),
    ("staleness", &["0 write 1|1", "0 write 2|2", "1 read nil|1"]),
    ("exactly-once", &["0 submit 1|1", "0 submit 2|2", "1 read nil|[1 1]"]),
    ("convergence", &["0 add 1|1", "0 read nil|[1]", "1 read nil|[]"]),
    ("election", &["0 read nil|{:term 1 :leader n1}", "1 read nil|{:term 1 :leader n2}"]),
    ("herd", &["0 read nil|1", "1 read nil|50"]),
    ("echo", &["0 echo 1|2"]),
    ("safe-register", &["0 write 1|1", "1 read nil|2"]),
    ("k-atomicity", &["0 write 1|1", "0 write 2|2", "1 read nil|1"]),
    ("delta-atomicity", &["0 write 1|1", "0 write 2|2", "1 read nil|1"]),
    ("eventual-consistency", &["0 write 1|1", "1 write 2|2", "0 read nil|1", "1 read nil|2"]),
    ("append", &["0 txn [[:append x 1]]|[[:append x 1]]", "1 txn [[:r x nil]]|[[:r x []]]"]),
    ("linearizable-register", &["0 enqueue 1|1"]),
];

/// The commands that ran in one folder, each with its output and exit code.
struct Transcript {
    folder: Folder,
    text: String,
}

impl Transcript {
    fn new() -> Transcript {
        Transcript { folder: Folder::new(), text: String::new() }
    }

    /// Starts with copies of the runs in `tests/runs`.
    fn with_stored_runs() -> Transcript {
        let transcript = Transcript::new();
        std::fs::create_dir_all(transcript.folder.results()).unwrap();
        let runs =
            ["format-1", "format-2"].map(|run| format!("{}/tests/runs/{run}", env!("CARGO_MANIFEST_DIR")));
        ended(transcript.folder.command("cp").arg("-r").args(runs).arg(transcript.folder.results())).code(0);
        transcript
    }

    /// Runs squall without a terminal and without variables, so that neither changes widths or colours.
    fn run(&self, args: &str) -> Said {
        ended(self.folder.command(SQUALL).env_clear().args(args.split_whitespace()))
    }

    fn record(&mut self, args: &str) -> Said {
        let said = self.run(args);
        self.add(args, &format!("{}{}", said.stdout, said.stderr), said.code);
        said
    }

    fn add(&mut self, args: &str, output: &str, code: i32) {
        let output = output.replace(self.folder.path().to_str().unwrap(), "[folder]");
        writeln!(self.text, "$ squall {args}").unwrap();
        output.lines().for_each(|line| writeln!(self.text, "{}", line.trim_end()).unwrap());
        writeln!(self.text, "[exit {code}]\n").unwrap();
    }

    /// Writes the example of a model to `MODEL.edn`, if the model has one.
    fn write_example(&self, model: &str) -> bool {
        let example = self.run(&format!("explain {model} --example"));
        self.folder.write(&format!("{model}.edn"), example.stdout);
        example.code == 0
    }

    fn names(&self, list: &str) -> BTreeSet<String> {
        let rows = self.run(&format!("{list} --json")).code(0).json();
        rows.as_array().unwrap().iter().map(|row| row["name"].as_str().unwrap().to_owned()).collect()
    }

    #[track_caller]
    fn assert(self, name: &str) {
        insta::with_settings!({ prepend_module_to_snapshot => false, omit_expression => true }, {
            insta::assert_snapshot!(name, self.text);
        });
    }
}

#[test]
fn help_of_every_command() {
    fn record(transcript: &mut Transcript, command: &str) {
        let help = transcript.record(format!("{command} --help").trim()).code(0).stdout;
        let is_heading = |line: &str| line.ends_with(':') && !line.starts_with(' ');
        // The main help has its commands under several headings, up to its own flags.
        let lines = help
            .lines()
            .skip_while(|line| if command.is_empty() { !is_heading(line) } else { *line != "Commands:" });
        let table =
            lines.take_while(|line| if command.is_empty() { *line != "General:" } else { !line.is_empty() });
        // A continuation line is indented further, so its first word here is empty.
        for name in table
            .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
            .filter(|name| !["", "help"].contains(name))
        {
            record(transcript, &format!("{command} {name}"));
        }
    }
    let mut transcript = Transcript::new();
    record(&mut transcript, "");
    transcript.assert("help");
}

#[test]
fn every_list() {
    let mut transcript = Transcript::new();
    transcript.record("list");
    for kind in transcript.names("list").iter().filter(|kind| *kind != "targets") {
        transcript.record(&format!("list {kind}"));
    }
    // The lines about programs that this machine lacks are left out, with their continuation lines.
    let (targets, mut is_missing) = (transcript.run("list targets"), false);
    let indent = |line: &str| line.len() - line.trim_start().len();
    let deepest = targets.stdout.lines().map(indent).max();
    let lines = targets.stdout.split_inclusive('\n').filter(|line| {
        is_missing = line.contains(" is missing") || (is_missing && Some(indent(line)) == deepest);
        !is_missing
    });
    transcript.add("list targets", &lines.collect::<String>(), targets.code);
    transcript.assert("lists");
}

#[test]
fn json_documents() {
    let mut transcript = Transcript::with_stored_runs();
    assert!(transcript.write_example("serializable") && transcript.write_example("register"));
    for args in [
        "list",
        "runs",
        "runs show format-1",
        "runs diff format-1 format-2",
        "check format-1",
        "check serializable.edn -m serializable",
        "check register.edn",
        "check register.edn --profile",
        "check missing.edn",
        "test -n kill,partition --seed 1 --time-limit 20s --dry-run",
    ] {
        transcript.record(&format!("{args} --json"));
    }
    transcript.assert("json");
}

/// The values of a live run depend on timing, and so do the keys inside `stats`, `near` and `recovery`.
#[test]
fn keys_of_the_document_of_a_run() {
    fn keys(value: &Value, path: &str, all: &mut BTreeSet<String>) {
        all.insert(format!("{path}\n"));
        match value {
            _ if [".stats", ".near", ".recovery", ".warnings"].iter().any(|end| path.ends_with(end)) => {}
            Value::Object(fields) => {
                fields.iter().for_each(|(key, it)| keys(it, &format!("{path}.{key}"), all))
            }
            Value::Array(items) => items.iter().for_each(|it| keys(it, &format!("{path}[]"), all)),
            _ => {}
        }
    }
    let (mut transcript, mut all) = (Transcript::new(), BTreeSet::new());
    let args = "test -w set -n none --nodes 1 --time-limit 2s --op-timeout 30s --json";
    let said = transcript.folder.squall(args).code(0);
    keys(&said.json(), "$", &mut all);
    transcript.add(args, &String::from_iter(all), said.code);
    transcript.assert("json-of-a-run");
}

#[test]
fn stored_runs_and_a_dry_run() {
    let mut transcript = Transcript::with_stored_runs();
    for args in [
        "runs",
        "runs show format-1",
        "runs diff format-1 format-2",
        "check format-1",
        "check format-2",
        "check format-2 -m queue",
        "check format-1 --profile",
        "test -n kill,partition --seed 1 --time-limit 20s --dry-run",
    ] {
        transcript.record(args);
    }
    transcript.assert("runs");
}

#[test]
fn all_screens_count_operations_alike() {
    let transcript = Transcript::with_stored_runs();
    let diff = transcript.run("runs diff format-1 format-2 --all").code(0);
    diff.fits_80_columns();
    let first = |row: &str| diff.line(&format!("  {row} ")).split(' ').next().unwrap();
    let outcomes = format!("{} ok, {} fail, {} info", first("ok"), first("fail"), first("info"));
    assert!(!diff.stdout.contains("refused") && !diff.stdout.contains("unknown"), "{diff:#?}");
    let check = transcript.run("check format-1").code(0);
    assert!(check.line("VALID").contains(&format!("{} ops in 4.85 s: {outcomes}", first("operations"))));
    assert_eq!(check.line("  valid    stats"), outcomes);
    assert!(transcript.run("runs").line("format-1").contains(first("operations")));
}

#[test]
fn verdicts_on_the_examples_of_models() {
    let mut transcript = Transcript::new();
    for model in transcript.names("list models") {
        if transcript.write_example(&model) {
            transcript.record(&format!("check {model}.edn -m {model}"));
        }
    }
    for model in ["register", "queue", "list-append", "serializable"] {
        transcript.record(&format!("check {model}.edn --profile"));
    }
    transcript.assert("models");
}

#[test]
fn verdicts_of_the_other_checkers() {
    let mut transcript = Transcript::new();
    for (checker, ops) in HISTORIES {
        let mut edn = String::new();
        for (ms, op) in (1..).step_by(2).zip(*ops) {
            let [process, f, values] = op.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{op}") };
            for ((kind, ms), value) in [("invoke", ms), ("ok", ms + 1)].into_iter().zip(values.split('|')) {
                writeln!(edn, "{{:process {process} :type :{kind} :f :{f} :value {value} :time {ms}000000}}")
                    .unwrap();
            }
        }
        transcript.folder.write("h.edn", edn);
        transcript.record(&format!("check h.edn -c {checker}"));
    }
    transcript.assert("checkers");
}
