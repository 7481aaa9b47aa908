//! Records when each log grew, so that its lines have a time that does not depend on the clock of the node.
//!
//! A thread learns of each write to a log through inotify, and appends the time and the log's new length to
//! `<log>.times`.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};

/// The file that records the messages of a Maelstrom node. Its lines get timestamps like those of a log.
pub const MESSAGES: &str = "messages.tsv";

/// The pause after each round of timestamps. Lines that are written during the pause get the time at which it ends.
const PAUSE: Duration = Duration::from_millis(2);

/// The pause grows by a millisecond after this many rounds, so that the `.times` files of a long run stay small.
const ROUNDS_PER_MS: u64 = 100_000;

/// The interval at which the logs are polled if inotify is not available.
const POLL_EVERY_MS: u8 = 20;

/// The wall time in nanoseconds since 1970.
pub fn unix_ns() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as i64
}

/// Records timestamps for the logs in some folders until it is dropped. Shared with `squall`; not a stable interface.
pub struct LogStamps(Option<(UnixStream, JoinHandle<()>)>);

impl LogStamps {
    /// Starts recording timestamps. They begin at the current wall time plus `offset_ns` and follow the monotonic
    /// clock.
    pub fn start(folders: Vec<PathBuf>, offset_ns: i64) -> std::io::Result<LogStamps> {
        let (stop, stopped) = UnixStream::pair()?;
        let clock = (Instant::now(), unix_ns() + offset_ns);
        let mut stamper = Stamper { watch: Watch::of(&folders), folders, clock, logs: HashMap::new() };
        stamper.stamp_all();
        let thread = thread::Builder::new().name("stamps".into()).spawn(move || stamper.run(&stopped))?;
        Ok(LogStamps(Some((stop, thread))))
    }
}

impl Drop for LogStamps {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            let _ = stop.shutdown(std::net::Shutdown::Both);
            let _ = thread.join();
        }
    }
}

struct Watch {
    inotify: Inotify,
    folders: HashMap<WatchDescriptor, PathBuf>,
}

impl Watch {
    /// Watches the folders with inotify. `None` if the user's inotify limits are reached.
    fn of(folders: &[PathBuf]) -> Option<Watch> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).ok()?;
        let watch = |folder: &PathBuf| {
            Some((inotify.add_watch(folder, AddWatchFlags::IN_MODIFY).ok()?, folder.clone()))
        };
        let folders = folders.iter().map(watch).collect::<Option<_>>()?;
        Some(Watch { inotify, folders })
    }

    /// The logs that were written since the last call. `None` if the kernel has dropped events.
    fn written(&self) -> Option<BTreeSet<PathBuf>> {
        let mut logs = BTreeSet::new();
        for event in std::iter::from_fn(|| self.inotify.read_events().ok()).take(64).flatten() {
            let folder = self.folders.get(&event.wd)?;
            logs.extend(event.name.filter(|name| is_log(name.as_ref())).map(|name| folder.join(name)));
        }
        Some(logs)
    }
}

struct Stamper {
    folders: Vec<PathBuf>,
    watch: Option<Watch>,
    /// A reference instant and its timestamp.
    clock: (Instant, i64),
    /// For each log: its `.times` file, and the log's length at the last timestamp.
    logs: HashMap<PathBuf, (File, u64)>,
}

impl Stamper {
    fn run(mut self, stopped: &UnixStream) {
        for round in 0.. {
            let watched = self.watch.iter().map(|watch| watch.inotify.as_fd());
            let mut ends: Vec<_> = [stopped.as_fd()]
                .into_iter()
                .chain(watched)
                .map(|end| PollFd::new(end, PollFlags::POLLIN))
                .collect();
            let _ =
                poll(&mut ends, if self.watch.is_some() { PollTimeout::NONE } else { POLL_EVERY_MS.into() });
            if ends[0].any().unwrap_or(true) {
                return self.stamp_all();
            }
            match self.watch.as_ref().map(Watch::written) {
                // No log has changed: writing to a `.times` file causes an inotify event too.
                Some(Some(logs)) if logs.is_empty() => continue,
                Some(Some(logs)) => logs.into_iter().for_each(|log| drop(self.stamp(log))),
                _ => self.stamp_all(),
            }
            thread::sleep(PAUSE + Duration::from_millis(round / ROUNDS_PER_MS));
        }
    }

    fn stamp_all(&mut self) {
        let entries =
            self.folders.iter().flat_map(|folder| fs::read_dir(folder).into_iter().flatten().flatten());
        let logs: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(|path| is_log(path)).collect();
        logs.into_iter().for_each(|log| drop(self.stamp(log)));
    }

    /// Records the time and the log's new length. Callers ignore a failure: the lines then get a later time, or none.
    fn stamp(&mut self, log: PathBuf) -> std::io::Result<()> {
        let length = fs::metadata(&log)?.len();
        let now_ns = self.clock.1 + self.clock.0.elapsed().as_nanos() as i64;
        if !self.logs.contains_key(&log) {
            let times = File::options().create(true).append(true).open(format!("{}.times", log.display()))?;
            self.logs.insert(log.clone(), (times, 0));
        }
        match self.logs.get_mut(&log) {
            Some((times, last)) if *last != length => {
                *last = length;
                times.write_all(format!("{now_ns} {length}\n").as_bytes())
            }
            _ => Ok(()),
        }
    }
}

fn is_log(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name == MESSAGES || name.ends_with(".log") && name != "agent.log" && !name.starts_with("client-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_write_is_stamped_on_the_given_clock_with_and_without_inotify() {
        for has_inotify in [true, false] {
            let folder = tempfile::tempdir().unwrap();
            // A folder that cannot be watched makes the thread poll.
            let missing = (!has_inotify).then(|| folder.path().join("missing"));
            let (hour, begun) = (3_600_000_000_000, unix_ns());
            let stamps =
                LogStamps::start([folder.path().to_owned()].into_iter().chain(missing).collect(), hour);
            let mut log = File::create(folder.path().join("db.log")).unwrap();
            let times = || fs::read_to_string(folder.path().join("db.log.times")).unwrap_or_default();
            for end in [" 4\n", " 8\n"] {
                log.write_all(b"one\n").unwrap();
                while !times().ends_with(end) {
                    thread::sleep(PAUSE);
                }
            }
            drop(stamps.unwrap());
            let stamped: Vec<i64> = times().lines().map(|line| line[..19].parse().unwrap()).collect();
            assert_eq!(stamped.len(), 2);
            assert!(begun + hour < stamped[0] && stamped[0] < stamped[1] && stamped[1] < unix_ns() + hour);
        }
    }
}
