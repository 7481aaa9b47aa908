//! The definition of the command line. Parsing, help and completions are all derived from it. The flags of a test
//! come from [`crate::spec::FLAGS`].

mod debug;
mod help;
mod history;
mod search;
mod spec;
mod test;
mod values;

use std::path::PathBuf;

use clap::{ArgAction, CommandFactory as _, Parser, Subcommand};

pub(crate) use self::debug::*;
pub(crate) use self::history::*;
pub(crate) use self::search::*;
pub(crate) use self::test::*;
use super::client::ClientArgs;
use super::new::NewCommand;
use crate::output::summary::RESULTS;

/// The heading of the flags that every command takes.
const GENERAL: &str = "General";

/// Test a distributed system: run clients against it, inject faults, and judge what the clients saw.
#[derive(Debug, Parser)]
#[command(name = "squall", version, disable_help_flag = true)]
pub(crate) struct Cli {
    /// The sub-command to run.
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Folder that runs are stored in.
    #[arg(long, global = true, help_heading = GENERAL, env = "SQUALL_RESULTS", value_name = "DIR")]
    #[arg(default_value = RESULTS)]
    pub(crate) results: PathBuf,
    /// Print one JSON document instead of text.
    #[arg(long, global = true, help_heading = GENERAL, env = "SQUALL_JSON")]
    pub(crate) json: bool,
    /// Show no progress.
    #[arg(long, short, global = true, help_heading = GENERAL, env = "SQUALL_QUIET")]
    pub(crate) quiet: bool,
    /// Print help.
    #[arg(long, short, global = true, help_heading = GENERAL, action = ArgAction::Help)]
    help: Option<bool>,
}

/// Sub-commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Test the built-in store: no root, no set-up, under a minute.
    #[command(after_help = "Examples:
  squall demo                        a correct Raft under partitions, kills and pauses
  squall demo --bug stale-read       the same with a bug for squall to find
  squall list bugs                   all bugs")]
    Demo(DemoArgs),
    /// Run one test: a workload against a target under nemeses.
    #[command(
        alias = "run",
        after_help = "Examples:
  squall test -w register -n partition,kill
  squall test -w append -n pause --nodes 3 --time-limit 1m --seed 7f3a91c2
  squall test -w set -n partition:primaries --interval 4s --bug ack-before-commit
  squall test -t etcd -n clock:hour,partition:primaries
  squall test --env ssh --nodes root@db1,root@db2,root@db3 -n partition,kill
  squall test -t etcd --running db1:2379,db2:2379     an already running cluster
  squall test -n swarm               a mixture of nemeses that the seed chooses
  squall test --schedule storm.toml  faults at given times, from a file
  squall test -n kill --dry-run      print the schedule, and run nothing
  squall test --replay latest        the last run again, fault by fault
A default for any flag can be set in squall.toml, in a table [test], or by SQUALL_<FLAG>."
    )]
    Test(Box<TestArgs>),
    /// Run short random tests in parallel until one finds a violation.
    #[command(
        mut_args = search::drawn_unless_given,
        after_help = "Examples:
  squall hunt                        in the reference KV, until it can conclude
  squall hunt --bug lost-term-check  one of its bugs
  squall hunt -t my-db.toml --for 1h --keep-going
  squall hunt -w append -n partition --nodes 3
Flags of squall test that you give apply to every run; the others are random for each run."
    )]
    Hunt(Box<HuntArgs>),
    /// List the findings that hunts accept as known, or add one.
    #[command(after_help = "Examples:
  squall known                       the entries of squall-known.toml
  squall known add 3fa9c2d1 --reason 'documented: the log is synced once a second'
A known finding neither stops a hunt nor changes its exit code. Commit the file, and edit it to remove an entry.")]
    Known(KnownArgs),
    /// Join the shards of a hunt or of a suite into one result.
    #[command(after_help = "Examples:
  squall merge                       the shards of the newest job in results/runs
  squall merge downloads --junit results.xml
The exit code is that of the whole hunt or suite; a missing shard makes it 2 at best.")]
    Merge(MergeArgs),
    /// Repeat a run with new seeds, and count how often it is invalid.
    #[command(after_help = "Examples:
  squall rerun latest                until it was invalid three times, in 20 runs at most
  squall rerun 7f3a --runs 40 --hits 40
The verdict of a run depends on timing, which no seed decides: the same seed often gives a valid run.")]
    Rerun(RerunArgs),
    /// Find the fewest faults, nodes and clients that show a violation.
    #[command(after_help = "Examples:
  squall shrink latest
  squall shrink 7f3a --for 20m")]
    Shrink(ShrinkArgs),
    /// List the log lines, faults and operations of a run by time.
    #[command(after_help = "Examples:
  squall logs latest --around anomaly-1
  squall logs latest --around 0.845s --node n2
  squall logs 7f3a --no-ops | grep snapshot
Operations of a witness are marked with a star.")]
    Logs(LogsArgs),
    /// List the operations of a run, or those on one key.
    #[command(after_help = "Examples:
  squall ops latest --key 4
  squall ops latest --around anomaly-1 --json
Operations of a witness are marked with a star.")]
    Ops(OpsArgs),
    /// Start a cluster without a workload, and hold it until Ctrl-C.
    #[command(after_help = "Examples:
  squall up -t etcd --nodes 3
  squall up -t my-db.toml -n power   prepared for squall fault power:n1")]
    Up(Box<UpArgs>),
    /// Open a shell on a node of a held cluster.
    #[command(after_help = "Example:
  squall shell n1                    after squall up, or squall test --hold
The shell sees the node's network and its processes: gdb -p PID attaches. It starts in the node's data directory
or, if the node runs an image, inside that image with the user, variables and working folder of the service.")]
    Shell(ShellArgs),
    /// Run a command on a node of a held cluster.
    #[command(after_help = "Example:
  squall exec n1 -- ls -l            the exit code is that of the command")]
    Exec(ExecArgs),
    /// Inject a fault into a held cluster, or heal its faults.
    #[command(after_help = "Examples:
  squall fault partition:n1
  squall fault kill:n2 pause:n3
  squall fault                       list the faults in force
  squall fault heal:kill:n2          exits with 2 if it never took effect
  squall fault heal")]
    Fault(FaultArgs),
    /// Print a local address that leads to a port of a held cluster.
    #[command(after_help = "Example:
  squall port api 8080")]
    Port(PortArgs),
    /// List the crash points of a run: where nodes write, sync or send.
    #[command(after_help = "Examples:
  squall test -t etcd -n kill --points     record them
  squall points latest
  squall points latest --stacks
A step of a schedule with when = \"point:KEY\" injects its faults exactly there.")]
    Points(PointsArgs),
    /// Run a list of tests, each with its expected verdict.
    #[command(
        alias = "test-all",
        after_help = "Examples:
  squall suite ci.toml --junit results.xml
  squall suite ci.toml --resume      after an interruption
  squall suite                       the reference KV: designs must pass, bugs must be found"
    )]
    Suite(SuiteArgs),
    /// Run several systems under the same faults, and compare them.
    #[command(after_help = "Examples:
  squall compare raft raft-lease     designs of the reference KV
  squall compare raft etcd nats -n partition --time-limit 30s
Each system runs twice: once with reads and writes of registers, once with a set whose elements must stay.")]
    Compare(CompareArgs),
    /// Generate starter code for your own test program or client.
    #[command(
        subcommand,
        after_help = "Examples:
  squall new test --lang python      your own actions and rules
  squall new client --lang python    a working client, and a target file"
    )]
    New(NewCommand),
    /// Send a client one operation of each kind, and check its answers.
    #[command(after_help = "Examples:
  squall client system.toml          starts the system on this machine
  squall client system.toml 'write [1,5]' 'read [1,null]'
  squall client system.toml -        operations from standard input, one per line
  squall client redis -w append --running 10.0.0.7:6379")]
    Client(ClientArgs),
    /// Judge a stored run or a history of your own.
    #[command(
        alias = "analyze",
        after_help = "Examples:
  squall check latest                judge the last run again
  squall check history.edn           Jepsen's EDN, JSON lines and others, told apart by content
  squall check logs/*.log            several at once, on all cores, with a table
  squall check h.txt -m causal,snapshot-isolation
  squall check h.jsonl -m queue --time-cap 10s --memory-cap 4GiB
  squall check history.edn --report history.html
  squall check h.json --witness small.jsonl && squall check small.jsonl
  squall check - -c linearizable-register < history.jsonl
The exit code is that of the worst verdict. See squall list models, squall list checkers, squall explain formats."
    )]
    Check(CheckArgs),
    /// Write a run in the form that another tool reads.
    #[command(after_help = "Examples:
  squall export latest > history.edn               for Jepsen, Knossos and Elle
  squall export latest --to elle -o history.edn    for elle-cli; says which model to judge it by
  squall export latest --to porcupine -o logs      for Porcupine: a log for each key
  squall export latest --to perfetto -o run.json   for ui.perfetto.dev
  squall export latest --to issue > bug.md         a bug report for the maintainers
  squall export latest --to csv -o history.csv     for a spreadsheet, and for squall check
  squall export latest --endpoint http://127.0.0.1:4318    to an OpenTelemetry collector")]
    Export(ExportArgs),
    /// Write the HTML report of a stored run again.
    #[command(after_help = "Examples:
  squall report                      of the last run
  squall report 7f3a                 of the run with this in its id")]
    Report(RunArg),
    /// Browse the runs in a web browser.
    #[command(after_help = "Examples:
  squall serve                       at http://127.0.0.1:8089
  squall serve --listen 8080         at another port
  squall serve --listen 0.0.0.0:80   for everybody who can reach this machine")]
    Serve(ServeArgs),
    /// List, compare, label and delete the stored runs.
    #[command(after_help = "Examples:
  squall runs                        the stored runs, newest first
  squall runs diff 7f3a latest       what differs between two runs
  squall runs trend                  how suites and repeated runs develop
  squall runs prune --older 30d --dry-run")]
    Runs {
        /// `list` if not given.
        #[command(subcommand)]
        command: Option<RunsCommand>,
    },
    /// List targets, workloads, faults, checkers, models or bugs.
    #[command(after_help = "Examples:
  squall list workloads
  squall list bugs --json")]
    List {
        /// The category to list.
        what: Option<Listed>,
    },
    /// Explain an anomaly, a model, a fault or a built-in system.
    #[command(after_help = "Examples:
  squall explain stale-read
  squall explain serializable
  squall explain etcd                prints its target file
  squall explain serializable --example | squall check - --profile")]
    Explain {
        /// The term, as `squall list` or a verdict names it.
        name: String,
        /// Print a short history that breaks this model, for `squall check -`.
        #[arg(long)]
        example: bool,
    },
    /// Check that a machine can run tests, and say how to fix it.
    #[command(after_help = "Examples:
  squall doctor                      exits with 3 where squall demo cannot run
  squall doctor -t refkv -n clock,packets --json
  squall doctor --env ssh --nodes root@db1,root@db2 -n partition")]
    Doctor(DoctorArgs),
    /// Clean up after killed runs, here and on ssh nodes.
    #[command(after_help = "Examples:
  squall heal                        after a crash; safe to repeat
  squall heal --env ssh --nodes root@db1,root@db2")]
    Heal(HealArgs),
    /// Print shell completions.
    #[command(after_help = "Example:
  squall completions bash > ~/.local/share/bash-completion/completions/squall")]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages of squall and its commands.
    #[command(after_help = "Example:
  squall man ~/.local/share/man/man1")]
    Man {
        /// Folder to write them to.
        folder: PathBuf,
    },
    /// Runs one test as a child process of the runner.
    #[command(hide = true)]
    Child {
        #[command(flatten)]
        shortcuts: crate::run::Shortcuts,
        #[arg(last = true)]
        flags: Vec<String>,
    },
    /// The agent on a node.
    #[command(hide = true)]
    Agent,
    /// A node of the reference KV.
    #[command(hide = true)]
    Refkv(squall_refkv::Options),
    /// A node that speaks Maelstrom's protocol.
    #[command(hide = true)]
    Maelstrom(MaelstromArgs),
}

/// Builds the command line, with its help.
pub(crate) fn command() -> clap::Command {
    help::arrange(Cli::command())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn the_command_line_and_the_spec_read_all_flags_alike() {
        let mut used = Vec::new();
        let of_maelstrom = crate::spec::tests::MAELSTROM_FLAGS.split(' ').map(String::from).collect();
        let of_compose =
            "--driver etcd --versions a,b --members 2 -f a.yaml -f b.yaml --profile p --env-file e"
                .split(' ')
                .map(String::from)
                .collect();
        for words in
            crate::spec::tests::command_lines().into_iter().chain([of_maelstrom, of_compose, Vec::new()])
        {
            let all = ["squall", "test"].into_iter().chain(words.iter().map(String::as_str));
            let Command::Test(args) = Cli::try_parse_from(all).unwrap().command else { unreachable!() };
            assert_eq!(args.spec(), crate::TestSpec::from_flags(&words).unwrap());
            used.extend(words);
        }
        for arg in Cli::command().find_subcommand("test").unwrap().get_arguments() {
            let long = format!("--{}", arg.get_long().unwrap());
            let short = arg.get_short().map(|short| format!("-{short}"));
            let is_used = used.contains(&long) || short.is_some_and(|short| used.contains(&short));
            assert!(
                is_used || long == "--dry-run" || long == "--hold",
                "{long} is missing from the round trip"
            );
        }
    }

    #[test]
    fn the_command_that_repeats_a_run_says_what_differs_from_the_defaults() {
        let argv = |words: &[&str]| {
            let cli = Cli::try_parse_from(["squall", "test"].iter().chain(words)).unwrap();
            let Command::Test(args) = cli.command else { unreachable!() };
            args.spec().command_line()
        };
        let short = argv(&[]);
        assert_eq!(short.join(" "), "squall test -t refkv -n none");
        let words =
            ["-w", "set", "--rate", "0.5", "--time-limit", "1m30s", "--bug", "a,b", "-o", "design=raft"];
        let long = argv(&words);
        assert_eq!(long[6..].join(" "), "-n none --rate 0.5 --time-limit 1m30s --bug a,b -o design=raft");
        let again: Vec<&str> = long[2..].iter().map(String::as_str).collect();
        assert_eq!(argv(&again), long, "it parses to the same");
    }
}
