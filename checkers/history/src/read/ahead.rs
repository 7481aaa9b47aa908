//! Reads a large file ahead of the parser, and parses its lines on other threads.
//!
//! The other threads try only the [event layouts](super::shape) that the parser has already seen. The parser still
//! walks through the whole text, and takes their result wherever it arrives at the start of a line that they have
//! parsed. So the history, its warnings and its errors are the same as with one thread.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, LazyLock, Mutex};
use std::thread;

use super::parsed::{BlockParser, ParsedAhead, ParsedBlock};

/// When and how the work is divided.
#[derive(Clone, Copy)]
pub(super) struct Division {
    /// The number of bytes at the start that the parser handles alone, so that a small file starts no thread.
    pub(super) serial_bytes: u64,
    pub(super) block_bytes: usize,
    /// The number of threads besides the parser's.
    pub(super) workers: usize,
}

impl Division {
    pub(super) fn for_this_machine() -> Division {
        /// More workers would not help: this many already parse events as fast as the main parser can append them.
        const WORKERS_MAX: usize = 3;
        // Asking for the number of cores reads several files, and a check may read thousands of histories.
        static CORES: LazyLock<usize> =
            LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));
        Division { serial_bytes: 1 << 23, block_bytes: 1 << 18, workers: (*CORES - 1).min(WORKERS_MAX) }
    }
}

/// A block of the file that waits for a thread.
struct Job {
    text: Vec<u8>,
    offset: u64,
    parser: BlockParser,
    done: Sender<(Vec<u8>, ParsedBlock)>,
}

impl Job {
    fn run(self) {
        let block = (self.parser)(&self.text, self.offset);
        // Ignore a closed channel: the parser may have stopped at an error.
        let _ = self.done.send((self.text, block));
    }
}

/// A reader that yields the bytes of its source unchanged, and adds the events in them to a [`ParsedAhead`].
pub(super) struct ReadAhead<R> {
    source: R,
    division: Division,
    parsed: Rc<RefCell<ParsedAhead>>,
    /// The number of bytes that were read from the source.
    offset: u64,
    /// Set once the source has ended or failed. This result is reported only after all earlier blocks are consumed.
    end: Option<io::Result<()>>,
    has_workers: bool,
    jobs: Sender<Job>,
    unclaimed: Arc<Mutex<Receiver<Job>>>,
    /// The results of the jobs, in the order of the file.
    pending: VecDeque<Receiver<(Vec<u8>, ParsedBlock)>>,
    current: io::Cursor<Vec<u8>>,
}

impl<R: Read> ReadAhead<R> {
    pub(super) fn new(source: R, division: Division, parsed: Rc<RefCell<ParsedAhead>>) -> ReadAhead<R> {
        let (jobs, unclaimed) = channel();
        ReadAhead {
            source,
            division,
            parsed,
            offset: 0,
            end: None,
            has_workers: false,
            jobs,
            unclaimed: Arc::new(Mutex::new(unclaimed)),
            pending: VecDeque::new(),
            current: io::Cursor::default(),
        }
    }

    /// Starts threads that end when this reader is dropped. If none can start, the parser's thread runs all jobs.
    fn start_workers(&mut self) {
        self.has_workers = true;
        for _ in 0..self.division.workers {
            let unclaimed = self.unclaimed.clone();
            let next = move || unclaimed.lock().ok()?.recv().ok();
            let _ = thread::Builder::new().spawn(move || std::iter::from_fn(next).for_each(Job::run));
        }
    }

    /// Reads blocks until every thread has a few waiting.
    fn queue_blocks(&mut self, parser: &BlockParser) {
        let Division { block_bytes, workers, .. } = self.division;
        while self.end.is_none() && self.pending.len() < 3 * (workers + 1) {
            let mut text = std::mem::take(&mut self.current).into_inner();
            text.clear();
            text.reserve(block_bytes);
            let read = (&mut self.source).take(block_bytes as u64).read_to_end(&mut text);
            if read.is_err() || text.len() < block_bytes {
                self.end = Some(read.map(drop));
            }
            let (offset, (done, result)) = (self.offset, channel());
            self.offset += text.len() as u64;
            self.jobs
                .send(Job { text, offset, parser: parser.clone(), done })
                .expect("this reader has the receiver");
            self.pending.push_back(result);
        }
    }

    /// Waits for the result of a job, and runs other jobs meanwhile.
    fn wait_for(&self, result: &Receiver<(Vec<u8>, ParsedBlock)>) -> (Vec<u8>, ParsedBlock) {
        loop {
            if let Ok(done) = result.try_recv() {
                return done;
            }
            // Do not block on the lock: an idle worker holds it while waiting for a job.
            match self.unclaimed.try_lock().ok().and_then(|jobs| jobs.try_recv().ok()) {
                Some(job) => job.run(),
                None => return result.recv().expect("parsing a block does not panic"),
            }
        }
    }
}

impl<R: Read> Read for ReadAhead<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.current.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            let is_large = self.division.workers > 0 && self.offset >= self.division.serial_bytes;
            let Some(parser) = self.parsed.borrow().block_parser.clone().filter(|_| is_large) else {
                return self.source.read(buffer).inspect(|&length| self.offset += length as u64);
            };
            if !self.has_workers {
                self.start_workers();
            }
            self.queue_blocks(&parser);
            let Some(result) = self.pending.pop_front() else {
                return self.end.replace(Ok(())).unwrap_or(Ok(())).map(|()| 0);
            };
            let (text, block) = self.wait_for(&result);
            self.parsed.borrow_mut().add(block);
            self.current = io::Cursor::new(text);
        }
    }
}

#[cfg(test)]
mod tests {
    use squall_testkit::Random;

    use super::*;
    use crate::read::loader::Loader;
    use crate::{FileFormat, Op};

    /// Returns at most 200 bytes at a time, and fails at its end if `fails` is set.
    struct Pipe<'a> {
        rest: &'a [u8],
        fails: bool,
    }

    impl Read for Pipe<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if self.rest.is_empty() && self.fails {
                return Err(io::Error::other("broken"));
            }
            (&mut self.rest).take(200).read(buffer)
        }
    }

    /// The events with their warnings, or the error.
    type Outcome = Result<(Vec<Op>, Vec<String>), String>;

    /// Reads the text, and also returns the number of events that other threads parsed.
    fn read(text: &str, format: FileFormat, fails: bool, workers: usize) -> (Outcome, usize) {
        let (mut loader, pipe) =
            (Loader::new(format, &Default::default()), Pipe { rest: text.as_bytes(), fails });
        let division = Division { serial_bytes: 300, block_bytes: 1_000, workers };
        let read = crate::read::stream(format, pipe, division, "h", &mut loader);
        let taken = loader.ahead.borrow().taken;
        let events = read.map_err(|error| error.to_string()).map(|()| {
            loader.finish();
            (loader.history.iter().map(|event| event.to_op()).collect(), loader.warnings)
        });
        (events, taken)
    }

    /// The two events of an operation, with varied layouts, names and values.
    fn operation(rng: &mut Random, format: FileFormat, time: usize) -> String {
        let f = ["read", "write", "frobnicate"][rng.below(3)];
        let value = ["1", "[3, 4]", r#""a b""#, r#"[["r", 1, [2, 3]]]"#, "1.5", r#""\n""#][rng.below(6)];
        let process = ["0", "1", r#""alice""#][rng.below(3)];
        let (end, error) = [("ok", ""), ("ok", ""), ("fail", "no"), ("info", "timed out")][rng.below(4)];
        let event = |kind: &str, error: &str| match (format, error) {
            (FileFormat::Jsonl, "") => {
                format!(r#"{{"time":{time},"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#)
            }
            (FileFormat::Jsonl, _) => {
                format!(
                    r#"{{"process":{process},"type":"{kind}","f":"{f}","error":"{error}","key":7,"value":{value}}}"#
                )
            }
            _ => format!("{{:time {time}, :process {process}, :type :{kind}, :f :{f}, :value {value}}}"),
        };
        let between = match (format, rng.below(20)) {
            (FileFormat::Edn, 0) => format!("\n#_\n{}\n", event("ok", "")),
            (FileFormat::Edn, 1) => " ".to_owned(),
            (_, 2) => "\r\n\n ".to_owned(),
            _ => "\n".to_owned(),
        };
        format!("{}{between}{}\n", event("invoke", ""), event(end, error))
    }

    #[test]
    fn threads_change_neither_events_nor_errors() {
        let mut rng = Random::of(1);
        // EDN needs longer inputs, because its reader consumes 128 KiB at a time.
        for (format, operations, rounds) in [(FileFormat::Jsonl, 200, 100), (FileFormat::Edn, 2_500, 12)] {
            let (mut taken, mut errors) = (0, 0);
            for round in 0..rounds {
                let mut text: String =
                    (0..operations).map(|time| operation(&mut rng, format, time)).collect();
                let at = text.len() / 2 + rng.below(text.len() / 2);
                match round % 4 {
                    1 => text.truncate(at),
                    2 => text.insert(at, ['}', '\n', '"', '9'][rng.below(4)]),
                    _ => {}
                }
                let [alone, shared] = [0, 2].map(|workers| read(&text, format, round % 4 == 3, workers));
                assert_eq!(alone, (shared.0, 0), "{format:?}, round {round}");
                (taken, errors) = (taken + shared.1, errors + usize::from(alone.0.is_err()));
            }
            assert!(
                taken > operations * rounds / 4 && (1..rounds * 3 / 4 + 1).contains(&errors),
                "{taken} {errors}"
            );
        }
    }
}
