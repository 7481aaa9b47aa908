//! Writes the history to disk as it happens, on a thread of its own.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use squall_checkers::History;
use squall_checkers::history::{JsonlWriter, Origin, read_file};
use squall_workloads::interpreter::{Event, Sink};

use super::event_queue::{Flusher, Receiver, Sender, queue};

/// The interval between flushes, which limits how much of the history a crash can lose.
const FLUSH_EVERY: Duration = Duration::from_secs(1);

/// Events that are on disk are dropped from memory once they take this much, and are read back after the run.
const KEPT_BYTES_MAX: usize = 8 << 20;

/// Writes the history to `history.jsonl.zst`.
pub(crate) struct Recorder {
    ops: Sender,
    thread: JoinHandle<Recording>,
    path: PathBuf,
}

/// The result of a recording.
pub(crate) struct Recorded {
    /// The whole history, unless it is long and was left on disk.
    pub(crate) history: Option<History>,
    /// Whether the history is on disk too. A failure to write it is reported, but never changes a verdict.
    pub(crate) on_disk: Result<()>,
}

struct Recording {
    /// The events that are still in memory: all but the first `dropped`.
    recent: History,
    dropped: usize,
    dropped_bytes: usize,
    end_ns: u64,
    writer: JsonlWriter<File>,
    on_disk: io::Result<()>,
}

impl Recorder {
    /// Starts recording to a file that must not exist yet.
    pub(crate) fn create(path: &Path, origin: Origin) -> Result<Recorder> {
        Recorder::keeping(KEPT_BYTES_MAX, path, origin)
    }

    fn keeping(bytes_max: usize, path: &Path, origin: Origin) -> Result<Recorder> {
        let file = File::create_new(path).with_context(|| format!("cannot create {}", path.display()))?;
        let writer = JsonlWriter::of_run(file, origin.clone())?;
        let mut recent = History::new();
        recent.set_origin(origin);
        let recording =
            Recording { recent, dropped: 0, dropped_bytes: 0, end_ns: 0, writer, on_disk: Ok(()) };
        let (ops, receiver) = queue();
        let thread = std::thread::Builder::new()
            .name("recorder".to_owned())
            .spawn(move || recording.record(&receiver, bytes_max))?;
        Ok(Recorder { ops, thread, path: path.to_owned() })
    }

    /// The means to wait until the history so far is in its file.
    pub(crate) fn flusher(&self) -> Flusher {
        self.ops.flusher()
    }

    /// Ends the recording, and returns the history if it takes at most `bytes_max` of memory or is not all on disk. If
    /// the run was cut off, a last event says so.
    pub(crate) fn finish(self, is_cut_off: bool, bytes_max: usize) -> Result<Recorded> {
        drop(self.ops);
        let Recording { mut recent, dropped, dropped_bytes, end_ns, mut writer, mut on_disk } =
            self.thread.join().map_err(|_| anyhow::anyhow!("the recorder panicked"))?;
        if let Some(mark) = History::new().mark_cut_off().filter(|_| is_cut_off).map(|mark| mark.at(end_ns)) {
            recent.push(&mark);
            on_disk = on_disk.and_then(|()| writer.push(&mark)).and_then(|()| writer.flush());
        }
        let history = match dropped {
            _ if on_disk.is_ok() && dropped_bytes + recent.memory_bytes() > bytes_max => None,
            0 => Some(recent),
            _ => Some(read_back(&self.path, dropped, &recent)?),
        };
        Ok(Recorded { history, on_disk: on_disk.context("the history could not be written to disk") })
    }
}

impl Sink for Recorder {
    fn event(&mut self, event: Event<'_>) {
        if let Event::Op(op) = event {
            self.ops.send(op);
        }
    }
}

impl Recording {
    fn record(mut self, ops: &Receiver, bytes_max: usize) -> Recording {
        loop {
            let goes_on = ops.receive_until(Instant::now() + FLUSH_EVERY, |batch| {
                for event in batch.iter() {
                    self.recent.push_event(event);
                    self.end_ns = event.time_ns();
                    if self.on_disk.is_ok() {
                        self.on_disk = self.writer.push_event(event);
                    }
                }
            });
            self.on_disk = self.on_disk.and_then(|()| self.writer.flush());
            ops.complete_flushes();
            if self.on_disk.is_ok() && self.recent.memory_bytes() > bytes_max {
                self.dropped_bytes += self.recent.memory_bytes();
                self.dropped += std::mem::take(&mut self.recent).len();
            }
            if !goes_on {
                return self;
            }
        }
    }
}

/// The whole history. The file holds at least the `dropped` events, and lacks some `recent` ones if a write has failed.
fn read_back(path: &Path, dropped: usize, recent: &History) -> Result<History> {
    let mut history = read_file(path).context("the history could not be read back")?.history;
    ensure!(history.len() >= dropped, "{} has lost events since they were written", path.display());
    recent.iter().skip(history.len() - dropped).for_each(|event| history.push_event(event));
    Ok(history)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_checkers::{Op, Process, Type};

    use super::*;

    fn ops(history: &History) -> Vec<Op> {
        history.iter().map(|event| event.to_op()).collect()
    }

    #[test]
    fn events_that_were_dropped_from_memory_are_read_back() {
        let folder = tempfile::tempdir().unwrap();
        let (path, origin) = (folder.path().join("history"), Origin { workload: "set".into(), model: None });
        let read = |n: u64| Op::new("read").process(Process::Client(n as u32 % 3)).at(n);
        let all: History =
            (0..500).flat_map(|n| [read(n), read(n).kind(Type::Ok).value(json!([n, 1, 2]))]).collect();
        let mut recorder = Recorder::keeping(100, &path, origin.clone()).unwrap();
        ops(&all)[..900].iter().for_each(|op| recorder.event(Event::Op(op)));
        let history = recorder.finish(false, usize::MAX).unwrap().history.unwrap();
        assert_eq!((ops(&history), history.origin()), (ops(&all)[..900].to_vec(), Some(&origin)));

        // Simulate a disk that failed after 900 events.
        let recent = ops(&all).into_iter().skip(800).collect();
        assert_eq!(ops(&read_back(&path, 800, &recent).unwrap()), ops(&all));
        assert!(read_back(&path, 901, &recent).is_err());
    }
}
