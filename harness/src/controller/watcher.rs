//! Watches the nodes of a run for the events that its schedule waits for: new leaders, recoveries, log lines. It
//! also records the leaders of every run with faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use squall_checkers::history::node_names;
use squall_checkers::parallel::Locked;
use squall_nemeses::{Trigger, Triggers};
use squall_results::{Leadership, RoleChange, Run, target_logs};
use squall_targets::{Cluster, NodeHandle, Target};
use tokio::time::{sleep, timeout};

/// The minimum interval between two polls of a node. Some bugs need a fault within a few milliseconds of an event.
const LEAST: Duration = Duration::from_millis(5);
/// The maximum interval between two polls of a node, reached when a poll is slow.
const MOST: Duration = Duration::from_millis(100);
/// How often a node is polled for events that the schedule does not await.
const RECORD_EVERY: Duration = Duration::from_millis(200);
/// The least time-out of the leader probe. A node that exceeds it counts as not being the leader.
const ROLE_TIMEOUT: Duration = Duration::from_millis(250);
/// The least time-out of the readiness probe. A node that exceeds it counts as down.
const READY_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest time-out of either probe.
const TIMEOUT_MAX: Duration = Duration::from_secs(5);
/// How much of a log is read at a time.
const READ_MAX: u64 = 1 << 20;

/// Reports events of the nodes to a schedule.
pub(crate) struct Watcher {
    pub(crate) triggers: Triggers,
    pub(crate) target: Arc<dyn Target>,
    pub(crate) cluster: Cluster,
    /// The folder of the nodes' logs.
    pub(crate) logs: PathBuf,
    /// The run in which to record leaders; `None` if they are not recorded.
    pub(crate) leaders: Option<Run>,
    /// When the run began.
    pub(crate) start: Instant,
}

impl Watcher {
    /// Watches until the future is dropped. A slow node does not delay the polling of the others.
    pub(crate) async fn watch(self) {
        let leaders = Mutex::new(Leaders::default());
        let nodes = self.cluster.nodes.iter();
        join_all(nodes.map(|node| async {
            tokio::join!(self.watch_role(node, &leaders), self.watch_health(node), self.watch_logs(node))
        }))
        .await;
    }

    /// Sleeps until the next poll of a node; the previous poll started at `began`. The interval grows with the number
    /// of nodes, so that a large cluster gets no more polls per second than a small one.
    async fn pause(&self, began: Instant) {
        let least = LEAST * self.cluster.nodes.len().div_ceil(node_names::FEW) as u32;
        sleep((5 * began.elapsed()).clamp(least, MOST.max(least))).await;
    }

    /// Like `pause` if the schedule awaits such an event. Otherwise rests for longer, or until it does.
    async fn pause_or_rest(&self, began: Instant, which: fn(&Trigger) -> bool) {
        if self.triggers.awaits(which) {
            return self.pause(began).await;
        }
        let mut changes = self.triggers.changes();
        let awaited = async { while !self.triggers.awaits(which) && changes.changed().await.is_ok() {} };
        let least = RECORD_EVERY * self.cluster.nodes.len().div_ceil(node_names::FEW) as u32;
        let _ = timeout((20 * began.elapsed()).clamp(least, 4 * least), awaited).await;
    }

    fn now_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }

    async fn watch_role(&self, node: &NodeHandle, leaders: &Mutex<Leaders>) {
        let is_awaited = self.triggers.needs_leaders();
        let Some(primaries) = self.target.primaries().filter(|_| is_awaited || self.leaders.is_some()) else {
            return;
        };
        let alone = self.cluster.with_nodes(vec![node.clone()]);
        let (mut has_led, mut patience) = (false, Patience::new(ROLE_TIMEOUT));
        loop {
            let began = Instant::now();
            let leading = patience.probe(primaries.primaries(&alone)).await.unwrap_or_default();
            let leads = leading.iter().any(|name| name == node.name());
            let (is_first, is_new) = {
                let mut leaders = leaders.locked();
                (leads && leaders.last.is_none(), leaders.note(node.name(), leads))
            };
            if is_new {
                self.triggers.leads(self.now_ns(), node.name());
            }
            if let Some(run) = &self.leaders {
                let (time_ns, node) = (self.now_ns(), || node.name().to_owned());
                // Ignore write errors: a missing record does not affect the verdict.
                if is_first || is_new {
                    let _ = append(&run.leaders_path(), &Leadership { time_ns, node: node() });
                }
                if std::mem::replace(&mut has_led, leads) != leads {
                    let _ = append(&run.roles_path(), &RoleChange { time_ns, node: node(), leads });
                }
            }
            self.pause_or_rest(began, |it| *it == Trigger::Leader).await;
        }
    }

    async fn watch_health(&self, node: &NodeHandle) {
        let (mut answered, mut patience) = (true, Patience::new(READY_TIMEOUT));
        while self.triggers.needs_recoveries() {
            let began = Instant::now();
            let answers = matches!(patience.probe(self.target.ready(node)).await, Some(Ok(())));
            if answers && !answered {
                self.triggers.recovered(self.now_ns(), node.name());
            }
            answered = answers;
            self.pause(began).await;
        }
    }

    async fn watch_logs(&self, node: &NodeHandle) {
        if !self.triggers.needs_logs() {
            return;
        }
        let mut logs = Logs::from_their_ends(self.logs.join(node.name()));
        loop {
            let began = Instant::now();
            // The logs of a remote node must be fetched first. Errors in fetching are reported at the end of the run.
            let _ = node.fetch_logs().await;
            for line in logs.new_lines() {
                self.triggers.logged(self.now_ns(), node.name(), &line);
            }
            self.pause_or_rest(began, |it| matches!(it, Trigger::Log(_))).await;
        }
    }
}

fn append(path: &Path, record: &impl serde::Serialize) -> anyhow::Result<()> {
    let line = serde_json::to_string(record)? + "\n";
    Ok(File::options().create(true).append(true).open(path)?.write_all(line.as_bytes())?)
}

/// The nodes that report themselves as leader.
#[derive(Default)]
struct Leaders {
    now: BTreeSet<String>,
    /// The most recently elected leader.
    last: Option<String>,
    /// All earlier leaders.
    before: BTreeSet<String>,
}

impl Leaders {
    /// Records whether a node reports itself as leader. Returns whether this is a change of leader.
    fn note(&mut self, node: &str, leads: bool) -> bool {
        if !leads {
            self.now.remove(node);
            return false;
        }
        self.now.insert(node.to_owned());
        let Some(last) = &self.last else {
            self.last = Some(node.to_owned());
            return false;
        };
        // A former leader that claims leadership alongside its successor was paused or cut off, and has not yet learned
        // that it was deposed.
        let is_deposed = self.before.contains(node) && self.now.contains(last);
        if last == node || is_deposed {
            return false;
        }
        self.before.extend(self.last.replace(node.to_owned()));
        true
    }
}

/// The time-out of a probe that is repeated. It follows the probe's last duration, so that a node that stops answering
/// is soon noticed, and a probe that is always slow still gets its answer.
struct Patience {
    least: Duration,
    last: Duration,
}

impl Patience {
    fn new(least: Duration) -> Patience {
        Patience { least, last: TIMEOUT_MAX }
    }

    async fn probe<T>(&mut self, probe: impl Future<Output = T>) -> Option<T> {
        let began = Instant::now();
        let answer = timeout((3 * self.last).clamp(self.least, TIMEOUT_MAX), probe).await;
        self.last = began.elapsed();
        answer.ok()
    }
}

/// The logs of the target on a node, and how far each was read.
struct Logs {
    dir: PathBuf,
    read: BTreeMap<PathBuf, u64>,
}

impl Logs {
    /// Starts at the current end of each log, so that only new lines count.
    fn from_their_ends(dir: PathBuf) -> Logs {
        let ends = target_logs(&dir).into_iter().filter_map(|path| {
            let length = path.metadata().ok()?.len();
            Some((path, length))
        });
        Logs { read: ends.collect(), dir }
    }

    /// The lines that were completed since the last call. A log that cannot be read has none.
    fn new_lines(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for path in target_logs(&self.dir) {
            let from = self.read.entry(path.clone()).or_default();
            let Ok(bytes) = read_from(&path, from) else { continue };
            let whole = match bytes.iter().rposition(|&byte| byte == b'\n') {
                Some(end) => end + 1,
                // Do not wait for the end of a line longer than `READ_MAX`: no trigger looks for such a line.
                None if bytes.len() as u64 == READ_MAX => bytes.len(),
                None => continue,
            };
            *from += whole as u64;
            lines.extend(String::from_utf8_lossy(&bytes[..whole]).lines().map(str::to_owned));
        }
        lines
    }
}

/// Reads a file from offset `from`, or from its beginning if the file has shrunk below that offset.
fn read_from(path: &Path, from: &mut u64) -> std::io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    if file.metadata()?.len() < *from {
        *from = 0;
    }
    file.seek(SeekFrom::Start(*from))?;
    let mut bytes = Vec::new();
    file.take(READ_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn another_leader_is_new_and_a_deposed_one_that_wakes_is_not() {
        let mut leaders = Leaders::default();
        assert!(!leaders.note("n1", true), "it led when the run began");
        assert!(!leaders.note("n1", false) && !leaders.note("n1", true), "it only was slow to reply");
        assert!(leaders.note("n2", true), "although n1 still says that it leads");
        assert!(!leaders.note("n2", true));
        assert!(!leaders.note("n1", false) && !leaders.note("n1", true), "it does not know of n2");
        leaders.note("n2", false);
        assert!(leaders.note("n1", true), "n2 leads no more");
    }

    #[test]
    fn new_lines_of_logs_are_read_once_and_when_they_are_whole() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::write(path("db.log"), "old\n").unwrap();
        let mut logs = Logs::from_their_ends(folder.path().to_owned());
        assert!(logs.new_lines().is_empty());
        fs::write(path("db.log"), "old\none\ntw").unwrap();
        fs::write(path("agent.log"), "squall's own\n").unwrap();
        fs::write(path("client-1.log"), "a client's\n").unwrap();
        assert_eq!(logs.new_lines(), ["one"]);
        fs::write(path("db.log"), "old\none\ntwo\n").unwrap();
        fs::write(path("other.log"), "three\n").unwrap();
        assert_eq!(logs.new_lines(), ["two", "three"]);
        fs::write(path("db.log"), "anew\n").unwrap();
        assert_eq!(logs.new_lines(), ["anew"], "it was begun again");
    }
}
