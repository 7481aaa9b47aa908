//! Visits every cell of the table of environments in LIMITS.md, which is generated from the product's own table. A
//! feature that the table grants is used in a real run. For any other, `--dry-run` gives the table's reason.

use std::fs;
use std::process::{Child, Command};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use squall_testkit::{has, runs_long_tests};

use super::running::{self, Nodes};
use crate::images::builder::Images;
use crate::squall::{Folder, RunDir, SQUALL, Said, ended, said, until};
use crate::sshd::{self, Machines};

/// A client that creates a file at its tenth request.
const CLIENT: &str = r#"
[client]
op-sets = ['echo']
argv = ['sed', '-u', '-e', 's/"f":"echo"/"type":"ok"/', '-e', '10w answered']
"#;

/// A server that writes a file, and crashes once the client has written its own.
const CRASHING: &str = "[[process]]\nname = 'db'\n\
    argv = ['sh', '-c', 'echo > {data}/kept; while [ ! -s FOLDER/answered ]; do sleep 0.1; done; exit 3']\n";
const CRASHES: &str = "-t crashing.toml -w echo -c 1 --rate 50 --time-limit 2s";

const IN_IMAGE: &str = "[[process]]\nname = 'db'\nimage = './sleep.tar'\ncommand = ['sleep', '600']\n";

const IDLE: &str = "process = [{ name = 'db', argv = ['sleep', '600'] }]\n";

/// A server whose assertion is false.
const ASSERTING: &str = r#"
sdk.set-up-within = '1ms'
[[process]]
name = 'db'
argv = ['sh', '-c', 'echo "$RECORD" > $ANTITHESIS_SDK_LOCAL_OUTPUT; exec sleep 600']
env.RECORD = """{"antithesis_assert": {"id": "untrue", "message": "untrue", "assert_type": "always", \
    "hit": true, "must_hit": true, "condition": false}}"""
"#;

/// A test program whose rule is false.
const PROGRAM: &str = r#"id=0
while read -r request; do
    id=$((id + 1)) value='{"holds": false}'
    case $request in *describe*) value='{"rules": [{"name": "untrue", "kind": "always"}]}' ;; esac
    echo "{\"id\": $id, \"type\": \"ok\", \"value\": $value}"
done
"#;

const UNTRUE: &str = "-t untrue.toml --time-limit 1s";

/// Target files that use a feature of the user's test, and break the rule `untrue`.
fn with_false_rule(feature: &str) -> Vec<String> {
    let rule = |step: &str| format!("{IDLE}rule = [{{ name = 'untrue', {step} }}]\n");
    let load = |step: &str| format!("{IDLE}load = [{{ name = 'untrue', must-succeed = true, {step} }}]\n");
    match feature {
        "test programs" => vec![format!("{IDLE}test = 'untrue.sh'")],
        "rules of a file" => vec![rule("run = 'false'") + CLIENT],
        "loads" => vec![load("run = 'false'")],
        "rules and loads with `in` or `exec`" => {
            vec![rule("run = 'false', in = 'db'"), load("exec = ['false']")]
        }
        "assertions of SDKs, and test commands" => vec![ASSERTING.to_owned()],
        "probes with `in` or `exec`" => vec![rule("run = 'false'") + "ready.exec = 'test -d {data}'"],
        "stand-ins for outside services" => {
            vec![rule("run = '! getent hosts a.example', in = 'db'") + "outside = { 'a.example' = 'n1:80' }"]
        }
        _ => Vec::new(),
    }
}

/// The rows of the table: each feature with its cell in this column.
fn column(name: &str) -> Vec<(&'static str, &'static str)> {
    let page = include_str!("../../../docs/reference/LIMITS.md");
    let lines = page.lines().skip_while(|line| !line.starts_with("| feature | local |"));
    let cells = |line: &'static str| Vec::from_iter(line.trim_matches('|').split('|').map(str::trim));
    let rows = Vec::from_iter(lines.take_while(|line| !line.is_empty()).map(cells));
    let at = rows[0].iter().position(|heading| *heading == name).expect("a column");
    assert_eq!(rows[0].len(), 5, "give a new environment a test here");
    rows[2..].iter().map(|row| (row[0], row[at])).collect()
}

/// An environment, as the command that runs `squall test` in it.
struct Visit<'a> {
    folder: &'a Folder,
    test: &'a dyn Fn(&str) -> Command,
}

impl Visit<'_> {
    fn all_cells(&self, environment: &str) {
        let crashing = CRASHING.replace("FOLDER", self.folder.path().to_str().unwrap());
        self.folder.write("crashing.toml", crashing + CLIENT);
        self.folder.write("image.toml", [IN_IMAGE, CLIENT].concat());
        let plain = ended(&mut (self.test)("--dry-run --json")).code(0).json();
        for (feature, cell) in column(environment) {
            println!("{feature}: {cell}");
            let reason = match cell {
                "no" => Some("that needs a system that squall has started"),
                _ => cell.strip_prefix("no: "),
            };
            assert_eq!(plain["without"][feature].as_str(), reason, "{feature}");
            let files = with_false_rule(feature);
            match reason {
                _ if !files.is_empty() => self.is_invalid_or_refused(&files, reason),
                Some(reason) => self.is_refused(environment, feature, reason),
                None => self.works(feature, cell),
            }
        }
    }

    /// Regression: `--running` dropped the rules of a file, and the run was valid.
    fn is_invalid_or_refused(&self, files: &[String], reason: Option<&str>) {
        self.folder.write("untrue.sh", PROGRAM);
        for file in files {
            self.folder.write("untrue.toml", file);
            if let Some(reason) = reason {
                self.refuses(UNTRUE, reason);
            } else {
                let said = ended(&mut (self.test)(UNTRUE)).code(1);
                assert!(said.line("INVALID").contains("untrue"), "{file}: {said:#?}");
            }
        }
    }

    /// A feature that no flag asks for has nothing to refuse: the run is without it.
    fn is_refused(&self, environment: &str, feature: &str, reason: &str) {
        let flags = match feature {
            "starting images" if environment != "running" => "-t image.toml -w echo",
            "crash points" => "--points",
            "faults on processors and memory" => "-n memory",
            "faults on data, members and settings" => "-n power",
            flag if flag.starts_with('-') => flag,
            _ => return,
        };
        self.refuses(flags, reason);
    }

    fn refuses(&self, flags: &str, reason: &str) {
        for dry_run in ["--dry-run", ""] {
            let said = ended(&mut (self.test)(&format!("{flags} {dry_run}"))).code(254);
            assert!(said.stderr.contains(reason), "{flags}: {said:#?}");
        }
    }

    fn works(&self, feature: &str, cell: &str) {
        match feature {
            "--deterministic" => {
                assert!(self.run("--deterministic", &[]).holds("run.toml", "[deterministic]"))
            }
            "starting images" => self.starts_an_image(),
            "crash points" => assert!(self.run("--points", &[]).holds("points.json", "sync")),
            "faults on processors and memory" => drop(self.run("-n cpu:1%", &["cpu"])),
            "faults on data, members and settings" => drop(self.run("-n flags", &["flags"])),
            "-n swarm" => assert!(self.run("-n swarm --seed 1", &[]).holds("schedule.toml", "fault")),
            "--network switch" | "--network kernel" => {
                drop(self.run(&format!("{feature} -n partition"), &["partition"]));
            }
            "--pcap" => {
                assert!(self.run("--pcap", &[]).path("packets.pcapng").metadata().unwrap().len() > 1000)
            }
            "--hold" => self.holds((self.test)(&format!("{CRASHES} --hold")), "fault", 1),
            "squall shell and exec" if cell == "yes" => {
                self.holds((self.test)(&format!("{CRASHES} --hold")), "exec n1 -- true", 1);
            }
            "squall shell and exec" => {
                let mut rerun = self.folder.command(SQUALL);
                rerun.args(["rerun", &self.run("", &[]).id(), "--hold-at", "200ms"]);
                self.holds(rerun, "exec n1 -- true", 0);
            }
            // The module `sabotage` shows it on a server that squall did not start.
            "crash detection" if cell != "yes" => {}
            "crash detection" => assert!(self.crash().stdout.contains("exited with code 3")),
            "copies of data" => {
                let report = self.folder.path().join(self.crash().line("report"));
                assert!(report.with_file_name("nodes/n1/data/kept").exists());
            }
            "long runs in bounded memory" => {
                let run = self.run_as("", &[], |test| test.env("SQUALL_LONG_HISTORY", "256B"));
                assert!(run.holds("report.html", "This run is long"));
            }
            "parallel runs" => self.runs_twice_at_once(),
            _ => panic!("say here how to use {feature}"),
        }
    }

    /// A valid run of the reference KV that has confirmed these faults.
    fn run(&self, flags: &str, faults: &[&str]) -> RunDir {
        self.run_as(flags, faults, |test| test)
    }

    fn run_as(&self, flags: &str, faults: &[&str], with: fn(&mut Command) -> &mut Command) -> RunDir {
        let args = format!("{flags} --interval 400ms --time-limit 1500ms");
        let is_enough = |_: &Said| self.folder.latest().confirms(faults);
        self.folder.repeated(&args, is_enough, |args| ended(with(&mut (self.test)(args)))).code(0);
        assert!(self.folder.latest().confirms(faults), "{flags}");
        self.folder.latest()
    }

    fn crash(&self) -> Said {
        let run = |args: &str| {
            let _ = fs::remove_file(self.folder.path().join("answered"));
            ended(&mut (self.test)(args))
        };
        // The server needs a moment to notice the tenth answer.
        self.folder.repeated(CRASHES, |_| self.folder.latest().oks("echo") >= 70, run).code(1)
    }

    /// Starts a command that holds a cluster, and ends it once `squall ASKED` has reached the cluster.
    fn holds(&self, mut holder: Command, asked: &str, code: i32) {
        let _ = fs::remove_file(self.folder.path().join("answered"));
        let mut holder = holder.spawn().unwrap();
        until(asked, || {
            (self.folder.squall_once(asked).code == 0 || holder.try_wait().unwrap().is_some()).then_some(())
        });
        assert!(holder.try_wait().unwrap().is_none(), "{:#?}", said(holder));
        interrupt(holder).code(code);
    }

    fn starts_an_image(&self) {
        let images = Images::new();
        images.build("sleep", &["sleep"], &[], &json!({}));
        fs::copy(images.folder.path().join("sleep.tar"), self.folder.path().join("sleep.tar")).unwrap();
        let run = |args: &str| ended((self.test)(args).env("XDG_CACHE_HOME", images.scratch()));
        self.folder.repeated("-t image.toml -w echo --time-limit 1s", |_| true, run).code(0);
    }

    fn runs_twice_at_once(&self) {
        let before = self.folder.runs().len();
        let both = [(); 2].map(|()| (self.test)("--time-limit 3m").spawn().unwrap());
        until("two runs", || {
            let runs = self.folder.runs();
            let records =
                |run: &&RunDir| run.path("history.jsonl.zst").metadata().is_ok_and(|it| it.len() > 3000);
            (runs[before..].iter().filter(records).count() == 2).then_some(())
        });
        both.into_iter().for_each(|run| drop(interrupt(run).code(130)));
    }
}

fn interrupt(child: Child) -> Said {
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    said(child)
}

fn visit_local_nodes(environment: &str, flag: Option<&str>) {
    let folder = Folder::new();
    let test = |args: &str| {
        let mut test = folder.command(SQUALL);
        test.args(["test", "--nodes", "3"]).args(args.split_whitespace());
        test.args(flag.filter(|flag| !args.contains(flag)));
        test
    };
    Visit { folder: &folder, test: &test }.all_cells(environment);
}

#[test]
fn local_nodes_do_as_the_table_says() {
    if has(&["nft"]) {
        visit_local_nodes("local", None);
    }
}

#[cfg(target_arch = "x86_64")]
#[test]
fn deterministic_runs_do_as_the_table_says() {
    if !runs_long_tests() {
        return;
    }
    visit_local_nodes("deterministic", Some("--deterministic"));
}

#[test]
fn ssh_nodes_do_as_the_table_says() {
    if !runs_long_tests() {
        return;
    }
    sshd::in_namespaces("environments::abilities::ssh_nodes_do_as_the_table_says", || {
        let machines = Machines::start(3);
        let test = |args: &str| machines.command(&format!("test {args}"));
        Visit { folder: &machines.folder, test: &test }.all_cells("ssh");
    });
}

#[test]
fn running_clusters_do_as_the_table_says() {
    running::in_namespaces("environments::abilities::running_clusters_do_as_the_table_says", || {
        let nodes = Nodes::start("");
        nodes.0.write("running.toml", running::FILE.replace("\"pause\"", "\"cpu\""));
        nodes.until_as_before();
        Visit { folder: &nodes.0, test: &|args| nodes.squall(args) }.all_cells("running");
    });
}
