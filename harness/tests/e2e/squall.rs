//! Helpers that run `squall` in a temporary folder and inspect its runs.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use serde_json::Value;
use squall_checkers::history;
use squall_checkers::{FaultEvent, History, Phase, Type};

/// A command that takes this long counts as hung. No test comes close, even on a busy machine.
pub(crate) const HANG: Duration = Duration::from_secs(600);

/// The operations per second of a run that names no rate. The default rate would double the CPU time of most runs.
const RATE: &str = "100";

/// The user and the group `nobody`.
pub(crate) const NOBODY: u32 = 65_534;

/// The server of Debian's package `zookeeper`.
pub(crate) const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";

/// The binary under test.
pub(crate) const SQUALL: &str = env!("CARGO_BIN_EXE_squall");

/// A temporary working folder, removed on drop unless the test is failing.
pub(crate) struct Folder(tempfile::TempDir);

impl Drop for Folder {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.disable_cleanup(true);
            println!("the folder of the failed test is kept: {}", self.path().display());
        }
    }
}

/// The exit code and the output of a command.
#[derive(Debug)]
pub(crate) struct Said {
    /// The exit code, or 128 plus the signal.
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Folder {
    pub(crate) fn new() -> Folder {
        Folder(tempfile::tempdir().expect("a temporary folder"))
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        fs::write(self.path().join(name), text).expect("a file in a temporary folder");
    }

    /// A command that runs `program` in this folder, without the `SQUALL_` variables of the test's environment, and
    /// with [`RATE`].
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("SQUALL_"))
        {
            command.env_remove(name);
        }
        command.env("PATH", squall_testkit::search_path()).env("SQUALL_RATE", RATE);
        // Tests find the processes of a run by this variable.
        command.env("SQUALL_PASS_ENV", crate::leftovers::MARKER);
        // No server can listen on port 0, so a missing image fails at once instead of being sought on Docker Hub.
        command.env("SQUALL_DOCKER_MIRROR", "127.0.0.1:0");
        command.current_dir(self.path()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// `squall` with these arguments, exactly once.
    pub(crate) fn squall_once(&self, args: &str) -> Said {
        let mut squall = self.command(SQUALL);
        // A hunt chooses the rate of each run, unless one is given.
        if args.starts_with("hunt") {
            squall.env_remove("SQUALL_RATE");
        }
        ended(squall.args(args.split_whitespace()))
    }

    /// As [`squall_once`](Folder::squall_once), with this on its standard input.
    pub(crate) fn squall_reading(&self, args: &str, input: &str) -> Said {
        let mut child =
            self.command(SQUALL).args(args.split_whitespace()).stdin(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
        said(child)
    }

    /// Copies the binary into the folder, for users who cannot access the original. A separate process makes the copy:
    /// if this process did, a child forked by another thread could still hold the file open for writing, and executing
    /// the copy would fail (`ETXTBSY`).
    pub(crate) fn own_squall(&self) -> PathBuf {
        let copy = self.path().join("squall");
        assert!(Command::new("cp").arg(SQUALL).arg(&copy).status().unwrap().success());
        copy
    }

    /// A command that runs as an ordinary user: the current one, or under root `nobody`, who is then given the folder.
    pub(crate) fn unprivileged(&self, program: impl AsRef<Path>) -> Command {
        let mut command = self.command(program.as_ref().to_str().unwrap());
        if nix::unistd::geteuid().is_root() {
            std::os::unix::fs::chown(self.path(), Some(NOBODY), Some(NOBODY)).unwrap();
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }

    /// Where runs are kept by default.
    pub(crate) fn results(&self) -> PathBuf {
        self.path().join("results/runs")
    }

    /// The runs, oldest first.
    pub(crate) fn runs(&self) -> Vec<RunDir> {
        let Ok(entries) = fs::read_dir(self.results()) else { return Vec::new() };
        // The results of suites and hunts are stored next to the runs.
        let is_run = |path: &PathBuf| path.is_dir() && !path.ends_with("suites") && !path.ends_with("hunts");
        let mut dirs: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).filter(is_run).collect();
        // The names of runs that began in the same second are in random order.
        dirs.sort_by_cached_key(|dir| {
            let second = String::from_iter(dir.file_name().unwrap().to_string_lossy().chars().take(15));
            (second, fs::metadata(dir).and_then(|it| it.created()).ok(), dir.clone())
        });
        dirs.into_iter().map(RunDir).collect()
    }

    /// The run that began last.
    pub(crate) fn latest(&self) -> RunDir {
        self.runs().pop().expect("a run")
    }

    /// The only run.
    pub(crate) fn run(&self) -> RunDir {
        let mut runs = self.runs();
        assert_eq!(runs.len(), 1, "{runs:?}");
        runs.remove(0)
    }

    /// Waits until the only run's `file` contains `text`, and returns the run.
    pub(crate) fn run_with(&self, file: &str, text: &str) -> RunDir {
        until(&format!("{text:?} in {file}"), || self.runs().into_iter().find(|run| run.holds(file, text)))
    }
}

/// Runs a command to its end.
pub(crate) fn ended(command: &mut Command) -> Said {
    said(command.spawn().expect("the program starts"))
}

/// Waits for a child to exit, and collects its output. Fails the test if the child hangs.
pub(crate) fn said(child: Child) -> Said {
    said_within(child, HANG)
}

/// Like [`said`], for a command that may rightly take minutes.
pub(crate) fn said_within(child: Child, limit: Duration) -> Said {
    let pid = nix::unistd::Pid::from_raw(child.id() as i32);
    let reader = std::thread::spawn(move || child.wait_with_output());
    let deadline = Instant::now() + limit;
    while !reader.is_finished() {
        if Instant::now() > deadline {
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
            // Wait only briefly for the output, because another process may keep the pipes open for ever.
            std::thread::sleep(Duration::from_secs(2));
            let output = reader.is_finished().then(|| reader.join().unwrap().unwrap());
            panic!("it hangs: {output:?}");
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let Output { status, stdout, stderr } = reader.join().unwrap().unwrap();
    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap();
    let text = |bytes| String::from_utf8(bytes).expect("text");
    Said { code, stdout: text(stdout), stderr: text(stderr) }
}

/// Polls `ask` until it returns a value. Fails the test after [`HANG`]. An `ask` that takes long, such as one that
/// starts a process, is called less often, so that polling leaves the processor to the other tests.
pub(crate) fn until<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + HANG;
    loop {
        let asked = Instant::now();
        match ask() {
            Some(answer) => return answer,
            None => assert!(Instant::now() < deadline, "this did not come: {what}"),
        }
        std::thread::sleep(
            (10 * asked.elapsed()).clamp(Duration::from_millis(10), Duration::from_millis(500)),
        );
    }
}

/// The number of kills that a test makes: `SQUALL_KILLS`, which the nightly job sets, or else `otherwise`.
pub(crate) fn kills(otherwise: u64) -> u64 {
    std::env::var("SQUALL_KILLS").map_or(otherwise, |n| n.parse().expect("SQUALL_KILLS is a number"))
}

/// `n` random moments, one in each of `n` equal parts of `within`. The seed is fixed.
pub(crate) fn random_moments(n: u64, within: Duration) -> impl Iterator<Item = Duration> {
    let mut rng = ChaCha8Rng::seed_from_u64(n);
    let part_us = within.as_micros() as u64 / n;
    (0..n).map(move |i| Duration::from_micros(i * part_us + rng.next_u64() % part_us))
}

impl Said {
    /// Asserts that the output has a text, wherever its lines are wrapped.
    #[track_caller]
    pub(crate) fn says(self, text: &str) -> Said {
        let words: Vec<&str> = self.stdout.split_whitespace().chain(self.stderr.split_whitespace()).collect();
        assert!(words.join(" ").contains(text), "{text:?} is not in {self:#?}");
        self
    }

    /// Asserts the exit code.
    #[track_caller]
    pub(crate) fn code(self, code: i32) -> Said {
        // Print squall's output first, because CI logs may be truncated after a few lines.
        assert_eq!(
            self.code,
            code,
            "{}\n{self:#?}",
            self.stdout.lines().take(4).collect::<Vec<_>>().join(" / ")
        );
        self
    }

    /// The rest of the output line that begins with this word, such as `again` or `report`.
    #[track_caller]
    pub(crate) fn line(&self, word: &str) -> &str {
        let found = self.stdout.lines().find_map(|line| line.strip_prefix(word));
        found.unwrap_or_else(|| panic!("no line begins with {word:?}: {self:#?}")).trim()
    }

    /// Fails if a line of standard output is wider than 80 columns, unless it holds a command or a path to copy.
    #[track_caller]
    pub(crate) fn fits_80_columns(&self) {
        let mut lines =
            self.stdout.lines().filter(|line| !line.starts_with("again ") && !line.starts_with("report "));
        assert!(lines.all(|line| line.chars().count() <= 80), "{}", self.stdout);
    }

    /// Standard output, parsed as one JSON document.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self:#?}"))
    }
}

/// The directory of a run.
#[derive(Debug)]
pub(crate) struct RunDir(PathBuf);

impl RunDir {
    /// Whether the run's `file` currently contains `text`.
    pub(crate) fn holds(&self, file: &str, text: &str) -> bool {
        fs::read_to_string(self.0.join(file)).is_ok_and(|all| all.contains(text))
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.0.join(file)
    }

    pub(crate) fn id(&self) -> String {
        self.0.file_name().unwrap().to_str().unwrap().to_owned()
    }

    pub(crate) fn text(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap_or_else(|error| panic!("{file} of {self:?}: {error}"))
    }

    pub(crate) fn config(&self) -> toml::Table {
        self.text("run.toml").parse().unwrap()
    }

    pub(crate) fn verdict(&self) -> Value {
        serde_json::from_str(&self.text("verdict.json")).unwrap()
    }

    pub(crate) fn history(&self) -> History {
        history::read_file(self.path("history.jsonl.zst")).unwrap().history
    }

    /// The events of the fault journal. The last line may be truncated, and `heal` adds blank lines after truncated
    /// ones.
    pub(crate) fn faults(&self) -> Vec<FaultEvent> {
        let text = fs::read_to_string(self.path("faults.jsonl")).unwrap_or_default();
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// Whether a fault of each of these kinds has a confirmed receipt.
    pub(crate) fn confirms(&self, kinds: &[&str]) -> bool {
        let faults = history::faults(&self.faults(), 0);
        kinds.iter().all(|kind| faults.iter().any(|fault| fault.fault == *kind && fault.confirmed))
    }

    /// The number of operations with this name that have succeeded.
    pub(crate) fn oks(&self, f: &str) -> usize {
        self.history().iter().filter(|op| op.kind() == Type::Ok && op.f() == f).count()
    }

    /// Copies the run to a place that outlasts the test, and returns that.
    pub(crate) fn keep(&self) -> PathBuf {
        let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join("kept-runs");
        fs::create_dir_all(&kept).unwrap();
        assert!(Command::new("cp").arg("-R").arg(&self.0).arg(&kept).status().unwrap().success());
        kept.join(self.id())
    }

    /// The ids of the faults that were begun and neither failed nor were healed.
    pub(crate) fn open_faults(&self) -> Vec<u64> {
        let mut open: Vec<u64> = Vec::new();
        for event in self.faults() {
            match event.phase {
                Phase::Intent => open.push(event.id),
                Phase::Injected => {}
                _ => open.retain(|&id| id != event.id),
            }
        }
        open
    }
}
