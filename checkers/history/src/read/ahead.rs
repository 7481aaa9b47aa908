//! Reads a large file ahead of the parser, and parses its lines on other threads.
//!
//! The other threads try only the [event layouts](super::shape) that the parser has already seen. The parser still
//! walks through the text. It takes their result for the lines that hold an ordinary event, and parses the others
//! itself. So the history, its warnings and its errors are the same as with one thread.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, BufRead, Read};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;

use super::parsed::{BlockParser, ParsedAhead, ParsedBlock};
use crate::parallel::threads;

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
        /// More workers would not help: this many parse events about as fast as the main parser can append them.
        const WORKERS_MAX: usize = 3;
        Division { serial_bytes: 1 << 21, block_bytes: 1 << 18, workers: threads(WORKERS_MAX + 1) - 1 }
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

    /// Starts threads, once, that end when this reader is dropped. Without any, the parser's thread runs all jobs.
    fn start_workers(&mut self) {
        if std::mem::replace(&mut self.has_workers, true) {
            return;
        }
        for _ in 0..self.division.workers {
            let unclaimed = self.unclaimed.clone();
            let next = move || unclaimed.lock().ok()?.recv().ok();
            let _ = thread::Builder::new().spawn(move || std::iter::from_fn(next).for_each(Job::run));
        }
    }

    /// A buffer of the size of a block. The one that was consumed last is used again.
    fn take_buffer(&mut self) -> Vec<u8> {
        let mut buffer = std::mem::take(&mut self.current).into_inner();
        buffer.resize(self.division.block_bytes, 0);
        buffer
    }

    /// Reads blocks until every thread has a few waiting.
    fn queue_blocks(&mut self, parser: &BlockParser) {
        while self.end.is_none() && self.pending.len() < 3 * (self.division.workers + 1) {
            let (mut text, mut len) = (self.take_buffer(), 0);
            while self.end.is_none() && len < text.len() {
                match self.source.read(&mut text[len..]) {
                    Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                    end @ (Ok(0) | Err(_)) => self.end = Some(end.map(drop)),
                    Ok(read) => len += read,
                }
            }
            text.truncate(len);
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

impl<R: Read> BufRead for ReadAhead<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.current.fill_buf()?.is_empty() {
            let is_large = self.offset >= self.division.serial_bytes;
            let parser = self.parsed.borrow().block_parser.clone();
            if let Some(parser) = parser.filter(|_| is_large) {
                self.start_workers();
                self.queue_blocks(&parser);
            }
            if let Some(result) = self.pending.pop_front() {
                let (text, block) = self.wait_for(&result);
                self.parsed.borrow_mut().add(block);
                self.current = io::Cursor::new(text);
            } else if let Some(end) = &mut self.end {
                return std::mem::replace(end, Ok(())).map(|()| &[][..]);
            } else {
                // Take whatever has arrived, so that an error in a slow pipe is reported at once.
                let mut text = self.take_buffer();
                let len = self.source.read(&mut text)?;
                text.truncate(len);
                self.offset += len as u64;
                self.end = (len == 0).then_some(Ok(()));
                self.current = io::Cursor::new(text);
            }
        }
        self.current.fill_buf()
    }

    fn consume(&mut self, len: usize) {
        self.current.consume(len);
    }
}

impl<R: Read> Read for ReadAhead<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.current.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use squall_testkit::Random;

    use super::*;
    use crate::read::loader::Loader;
    use crate::{FileFormat, Op, ReadOptions};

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

    /// The events, whether they have keys, and the warnings; or the error.
    type Outcome = Result<(Vec<Op>, bool, Vec<String>), String>;

    /// Reads the text, with this many workers or without blocks. Also returns the number of events from blocks.
    fn read(text: &str, format: FileFormat, fails: bool, workers: Option<usize>) -> (Outcome, usize) {
        let options = ReadOptions::default().function("frobnicate", "cas");
        let (mut loader, pipe) = (Loader::new(format, &options), Pipe { rest: text.as_bytes(), fails });
        let serial_bytes = workers.map_or(u64::MAX, |_| 300);
        let division = Division { serial_bytes, block_bytes: 1_000, workers: workers.unwrap_or(0) };
        let read = crate::read::stream(format, pipe, division, "h", &mut loader);
        let taken = loader.ahead.borrow().taken;
        let events = read.map_err(|error| error.to_string()).map(|()| {
            loader.finish();
            let events = loader.history.iter().map(|event| event.to_op()).collect();
            (events, loader.history.is_keyed(), loader.warnings)
        });
        (events, taken)
    }

    /// The lines of a history of interleaved clients. Each has one of a few layouts, and rarely something unusual.
    fn lines(rng: &mut Random, format: FileFormat, count: usize) -> Vec<String> {
        let [has_index, has_time, has_key] = [(); 3].map(|()| rng.below(2) == 0);
        let (is_serial, mut open, mut skipped) = (rng.below(4) == 0, [None; 6], 0);
        let line = |at: usize| {
            let oddity = rng.below(count);
            let busy = open.iter().position(Option::is_some).filter(|_| is_serial);
            let client = busy.unwrap_or_else(|| rng.below(3 + 3 * at / count));
            let process = ["0", "\"alice\"", "1", "\"bob\"", "70"][client].to_owned();
            let (kind, f) = match open[client].take() {
                None => ("invoke", *open[client].insert(["read", "write", "frobnicate"][rng.below(3)])),
                Some(f) => {
                    (["ok", "ok", "fail", "info"][rng.below(4)], if oddity == 0 { "other" } else { f })
                }
            };
            let value = ["1", "[3, 4]", "\"a b\"", "[[\"r\", 1, [2, 3]]]"][rng.below(4)];
            let value = if rng.below(20) == 0 { ["1.5", r#""\n""#][rng.below(2)] } else { value };
            let name =
                |name: &str| if format == FileFormat::Edn { format!(":{name}") } else { format!("{name:?}") };
            skipped += usize::from(oddity == 1);
            let time = if oddity == 2 && (is_serial || format == FileFormat::Edn) { 0 } else { 10 * at };
            let fields = [
                ("index", has_index.then(|| (at + skipped).to_string())),
                ("time", (has_time != (oddity == 3)).then(|| time.to_string())),
                ("process", Some(process)),
                ("type", Some(name(kind))),
                ("f", Some(name(f))),
                ("error", (kind == "fail").then(|| name(["no", "full"][rng.below(2)]))),
                ("key", (has_key != (oddity == 4)).then(|| "7".to_owned())),
                ("value", Some(value.to_owned())),
            ];
            let colon = if format == FileFormat::Edn { " " } else { ":" };
            let fields = fields.into_iter().filter_map(|(field, value)| Some(name(field) + colon + &value?));
            let event = format!("{{{}}}", Vec::from_iter(fields).join(", "));
            match (format, rng.below(60)) {
                (FileFormat::Edn, 0) => format!("#_\n{event}\n{event}\n"),
                (FileFormat::Edn, 1) => format!("{event} "),
                (FileFormat::Edn, 2) => event.replace(", :type", "\n:type") + "\n",
                (_, 3) => format!("{event}\r\n\n "),
                (_, 4) => format!("{event}\r\n"),
                _ => format!("{event}\n"),
            }
        };
        (0..count).map(line).collect()
    }

    #[test]
    fn blocks_and_threads_change_neither_events_nor_errors() {
        let mut rng = Random::of(1);
        // EDN needs longer inputs, because its reader consumes 128 KiB at a time.
        for (format, count, rounds) in [(FileFormat::Jsonl, 400, 420), (FileFormat::Edn, 6_000, 28)] {
            let (mut taken, mut errors) = (0, 0);
            for round in 0..rounds {
                let mut lines = lines(&mut rng, format, count);
                let at = count / 2 + rng.below(count / 2 - 9);
                let within = rng.below(lines[at].len());
                match round % 7 {
                    1 => lines[at].truncate(within),
                    2 => lines[at].insert(within, ['}', '\n', '"', '9'][rng.below(4)]),
                    3 => drop(lines.remove(at)),
                    4 => lines.swap(at, at + 1 + rng.below(8)),
                    _ => {}
                }
                lines.truncate(if round % 14 == 1 { at + 1 } else { count });
                let [plain, alone, shared] = [None, Some(0), Some(2)]
                    .map(|workers| read(&lines.concat(), format, round % 7 == 5, workers));
                assert_eq!([&plain.0, &plain.0], [&alone.0, &shared.0], "{format:?}, round {round}");
                assert_eq!(plain.1, 0);
                (taken, errors) = (taken + shared.1, errors + usize::from(plain.0.is_err()));
            }
            assert!(taken > count * rounds / 4 && (1..rounds * 3 / 4).contains(&errors), "{taken} {errors}");
        }
    }
}
