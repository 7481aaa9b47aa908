//! Watches a history on standard input while it is still being written, so that a violation is reported at once.
//!
//! The input is copied to a temporary file. This module only decides where the input ends: the verdict comes from a
//! check of everything up to there, which reads a long input in parts if it can.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};

use squall_checkers::history::{self, FileFormat, Parsed, ReadOptions};
use squall_checkers::registry::Facts;
use squall_checkers::{Budget, History, Judge, LiveJudge, LiveVerdict, Type, Valid};

use super::Judged;
use crate::controller::live_check::{CHECK_MAX, EVERY, PAUSE_FACTOR};

/// Input that arrives without a pause of [`EVERY`] is first checked after this time, because it may be a complete file
/// sent through a pipe.
const FIRST_CHECK: Duration = Duration::from_secs(2);

/// Up to this size, each check reads the whole input. Later checks read only the new lines, in batches of this size.
const BATCH_BYTES: u64 = 1 << 20;

/// After a violation is found, the longest wait for the operations that are still in flight.
const COMPLETION_MAX: Duration = Duration::from_secs(5);

const CHUNK_BYTES: usize = 1 << 16;
const CHUNKS_IN_FLIGHT: usize = 64;

/// The number of bytes by which a format is recognized.
const HEAD_BYTES: u64 = 4096;

/// The parts of `squall check` that a watch needs.
pub(super) struct Watch<'a> {
    pub(super) options: &'a ReadOptions,
    /// Returns the normalized history and its judge, or `None` if no judge fits the operations so far.
    pub(super) prepare: &'a dyn Fn(Parsed) -> Option<(History, Judge)>,
    /// Judges a long file in parts if it can, given whether the file is cut off.
    pub(super) judge_in_parts: &'a dyn Fn(&Path, bool) -> Option<Judged>,
    pub(super) must_stop: &'a dyn Fn() -> bool,
}

/// The result of a watch.
pub(super) enum Followed {
    /// The input that is to be judged.
    Input {
        input: Box<dyn Read + Send>,
        /// Whether the input was cut off at a violation or a malformed line, before the writer finished.
        is_cut_off: bool,
    },
    Judged(Box<Judged>),
}

/// Why a watch has ended.
enum End {
    /// A long input has been judged in parts.
    Judged(Box<Judged>),
    Violation,
    /// A complete line is malformed, whatever may follow it.
    Malformed,
    /// The input has ended, the user has interrupted the watch, or this kind of history cannot be judged by a prefix.
    ReadTheRest,
}

impl Watch<'_> {
    /// Waits until the source ends or shows a violation.
    pub(super) fn follow(&self, source: impl Read + Send + 'static) -> io::Result<Followed> {
        let Ok(file) = tempfile::tempfile() else {
            return Ok(Followed::Input { input: Box::new(source), is_cut_off: false });
        };
        let rest = Chunks::of(source);
        let next_check = Instant::now() + FIRST_CHECK;
        let mut spool = Spool { file, len: 0, lines_end: 0, rest, has_ended: false, next_check };
        let Err(end) = self.watch(&mut spool);
        let is_cut_off = match end {
            End::Judged(judged) => return Ok(Followed::Judged(judged)),
            End::Violation | End::Malformed => true,
            End::ReadTheRest => false,
        };
        let lines = spool.reader()?;
        let input: Box<dyn Read + Send> = match is_cut_off {
            true => Box::new(lines),
            false => Box::new(lines.into_inner().take(spool.len).chain(spool.rest)),
        };
        Ok(Followed::Input { input, is_cut_off })
    }

    fn watch(&self, spool: &mut Spool) -> Result<std::convert::Infallible, End> {
        let mut may_go_on_in_batches = true;
        loop {
            spool.await_lines(self.must_stop)?;
            let began = Instant::now();
            let prepared = self.check_all(spool)?;
            spool.pause_after(began);
            if let Some((history, judge)) = prepared
                && spool.lines_end >= BATCH_BYTES
                && std::mem::take(&mut may_go_on_in_batches)
            {
                drop(history);
                let suspicion = self.check_batches(spool, LiveJudge::new(&judge));
                let is_complete = spool.has_ended && spool.len == spool.lines_end;
                // A batch lacks context, so confirm the violation on the whole history.
                if suspicion.is_ok() || is_complete {
                    self.check_in_parts(spool, is_complete)?;
                }
                suspicion?;
                self.check_all(spool)?;
            }
        }
    }

    /// Judges all lines so far without loading them, if that is possible. Ends the watch if the verdict is final.
    fn check_in_parts(&self, spool: &Spool, is_complete: bool) -> Result<(), End> {
        let path = format!("/proc/self/fd/{}", spool.file.as_raw_fd());
        match (self.judge_in_parts)(Path::new(&path), !is_complete) {
            Some(judged) if is_complete || judged.verdict().valid == Valid::False => {
                Err(End::Judged(Box::new(judged)))
            }
            _ => Ok(()),
        }
    }

    /// Judges all lines so far. A violation counts only once the operations in flight at that time have completed: the
    /// server may choose the value that such an operation writes, so only its completion shows the value.
    fn check_all(&self, spool: &mut Spool) -> Result<Option<(History, Judge)>, End> {
        let mut suspected = None;
        loop {
            let (judged, reader) = (spool.lines_end, spool.reader().map_err(|_| End::ReadTheRest)?);
            let parsed = match self.parse(reader, spool.count_lines()?) {
                Err(_) if !is_json_lines(&spool.batch(0)?) => Err(End::ReadTheRest),
                parsed => parsed,
            }?;
            // Do not judge a single client's events: the input may continue with the clients whose writes it has read.
            let prepared = has_several_clients(&parsed.history).then(|| (self.prepare)(parsed)).flatten();
            let Some((history, judge)) = prepared else { return Ok(None) };
            if !judge.finds_violation(&history, &Budget::default().time(CHECK_MAX * 5)) {
                return Ok(Some((history, judge)));
            }
            let (since, events) = *suspected.get_or_insert((Instant::now(), history.len()));
            let (pairs, is_late) = (history.pairs(), || since.elapsed() > COMPLETION_MAX);
            let mut earlier = history.iter().take(events).filter(|event| event.is_client());
            if earlier.all(|event| pairs.of(event.index()).is_some()) {
                return Err(End::Violation);
            }
            if let Err(end) = spool.await_lines(&|| is_late() || (self.must_stop)()) {
                spool.lines_end = judged;
                return Err(if is_late() { End::Violation } else { end });
            }
        }
    }

    /// Feeds the lines to the live judge as they arrive, until it sees a violation or a batch that it cannot read.
    fn check_batches(&self, spool: &mut Spool, mut live: LiveJudge<'_>) -> Result<(), End> {
        // A batch is parsed as a history, so it begins with the invocations that are still open.
        let (mut fed, mut open, mut open_count, mut has_warned) = (0, Vec::new(), 0, false);
        loop {
            let began = Instant::now();
            while fed < spool.lines_end && !(self.must_stop)() {
                let new = spool.batch(fed)?;
                fed += new.len() as u64;
                let text = [open, new].concat();
                let Ok(Parsed { history: batch, .. }) = self.parse(&*text, lines(&text).count()) else {
                    return Ok(());
                };
                batch.iter().skip(open_count).for_each(|event| live.push_event(event));
                (open, open_count) = open_invocations(&text, &batch);
                match live.check(&Budget::default().time(CHECK_MAX)) {
                    LiveVerdict::Violation => return Ok(()),
                    LiveVerdict::FellBehind if !std::mem::replace(&mut has_warned, true) => eprintln!(
                        "warning  The checks have fallen behind the input, so a violation may show only at its end."
                    ),
                    _ => {}
                }
            }
            spool.pause_after(began);
            spool.await_lines(self.must_stop)?;
        }
    }

    /// Parses the input, which must have one event per line (apart from a header) in time order. Other formats cannot
    /// be judged by a prefix, because a later line may explain an earlier one.
    fn parse(&self, text: impl Read, lines: usize) -> Result<Parsed, End> {
        let parsed = history::read_with(text, "", self.options).map_err(|_| End::Malformed)?;
        let is_plain = (lines.saturating_sub(1)..=lines).contains(&parsed.history.len())
            && parsed.history.has_real_time()
            && parsed.history.is_in_file_order();
        if is_plain { Ok(parsed) } else { Err(End::ReadTheRest) }
    }
}

/// Whether the operations so far determine the checker, so that later ones cannot change the choice. They may not: a
/// counter is judged by a weaker model if it has final reads, and so is a lock if it has fencing tokens.
pub(super) fn determines_checker(facts: &Facts) -> bool {
    const UPDATES: [&str; 7] = ["write", "put", "cas", "append", "enqueue", "push", "txn"];
    facts.transactions() || UPDATES.iter().any(|f| facts.fs.contains(*f)) && !facts.fs.contains("acquire")
}

/// Whether the text begins with a JSON object on one line. In other formats, later lines may complete earlier ones.
fn is_json_lines(text: &[u8]) -> bool {
    FileFormat::detect(text) == Some(FileFormat::Jsonl)
        && lines(text)
            .next()
            .is_some_and(|line| serde_json::from_slice::<serde::de::IgnoredAny>(line).is_ok())
}

fn has_several_clients(history: &History) -> bool {
    let mut processes = history.iter().filter(|event| event.is_client()).map(|event| event.process());
    let first = processes.next();
    processes.any(|process| Some(process) != first)
}

fn lines(text: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    text.split_inclusive(|&byte| byte == b'\n').filter(|line| !line.trim_ascii().is_empty())
}

/// The lines of the invocations without a completion, and their number.
fn open_invocations(text: &[u8], history: &History) -> (Vec<u8>, usize) {
    let pairs = history.pairs();
    let is_open =
        |&(_, at): &(&[u8], usize)| history.get(at).kind() == Type::Invoke && pairs.of(at).is_none();
    let from_the_end = lines(text).rev().zip((0..history.len()).rev());
    let mut open: Vec<&[u8]> = from_the_end.filter(is_open).map(|(line, _)| line).collect();
    open.reverse();
    (open.concat(), open.len())
}

/// The input so far, in a temporary file.
struct Spool {
    file: File,
    len: u64,
    /// The end of the last complete line.
    lines_end: u64,
    rest: Chunks,
    /// Whether the writer has finished, and all its input is in the file.
    has_ended: bool,
    next_check: Instant,
}

impl Spool {
    /// Stores input until there are new lines and a check is due.
    fn await_lines(&mut self, must_stop: &dyn Fn() -> bool) -> Result<(), End> {
        let checked = self.lines_end;
        while !must_stop() {
            let is_idle = match self.rest.chunks.recv_timeout(EVERY) {
                Ok(Ok(chunk)) => self.store(chunk).map(|()| false)?,
                Ok(Err(error)) => {
                    self.rest.error = Some(error);
                    break;
                }
                Err(RecvTimeoutError::Timeout) => true,
                Err(RecvTimeoutError::Disconnected) => {
                    self.has_ended = true;
                    break;
                }
            };
            if self.lines_end > checked && (Instant::now() >= self.next_check || is_idle && checked == 0) {
                return Ok(());
            }
        }
        Err(End::ReadTheRest)
    }

    fn store(&mut self, chunk: Vec<u8>) -> Result<(), End> {
        if self.file.write_all_at(&chunk, self.len).is_err() {
            self.rest.current = Cursor::new(chunk);
            return Err(End::ReadTheRest);
        }
        let before = self.len;
        self.len += chunk.len() as u64;
        self.lines_end = memchr::memrchr(b'\n', &chunk).map_or(self.lines_end, |at| before + at as u64 + 1);
        if before < HEAD_BYTES && self.len >= HEAD_BYTES {
            let format = FileFormat::detect(&self.text(0, HEAD_BYTES)?);
            if !matches!(format, Some(FileFormat::Jsonl | FileFormat::Edn | FileFormat::KvEdn)) {
                return Err(End::ReadTheRest);
            }
        }
        Ok(())
    }

    fn pause_after(&mut self, check_began: Instant) {
        self.next_check = Instant::now() + EVERY.max(check_began.elapsed() * PAUSE_FACTOR).min(FIRST_CHECK);
    }

    /// Reads the complete lines. Their text is not loaded at once, since it is several times as large as the history.
    fn reader(&mut self) -> io::Result<io::Take<File>> {
        self.file.rewind()?;
        Ok(self.file.try_clone()?.take(self.lines_end))
    }

    /// The number of complete lines that are not blank.
    fn count_lines(&self) -> Result<usize, End> {
        let (mut from, mut count) = (0, 0);
        while from < self.lines_end {
            let batch = self.batch(from)?;
            (from, count) = (from + batch.len() as u64, count + lines(&batch).count());
        }
        Ok(count)
    }

    fn text(&self, from: u64, to: u64) -> Result<Vec<u8>, End> {
        let mut text = vec![0; (to - from) as usize];
        self.file.read_exact_at(&mut text, from).map_err(|_| End::ReadTheRest)?;
        Ok(text)
    }

    /// Complete lines from this offset on: as many as fit into a batch, or all if the first is longer.
    fn batch(&self, from: u64) -> Result<Vec<u8>, End> {
        let mut text = self.text(from, self.lines_end.min(from + BATCH_BYTES))?;
        let Some(at) = memchr::memrchr(b'\n', &text) else { return self.text(from, self.lines_end) };
        text.truncate(at + 1);
        Ok(text)
    }
}

/// An input that is read on a separate thread, so that waiting for it can time out.
struct Chunks {
    chunks: Receiver<io::Result<Vec<u8>>>,
    current: Cursor<Vec<u8>>,
    error: Option<io::Error>,
}

impl Chunks {
    fn of(mut source: impl Read + Send + 'static) -> Chunks {
        let (sender, chunks) = sync_channel(CHUNKS_IN_FLIGHT);
        std::thread::spawn(move || {
            let mut buffer = vec![0; CHUNK_BYTES];
            loop {
                match source.read(&mut buffer) {
                    Ok(0) => return,
                    Ok(read) if sender.send(Ok(buffer[..read].to_vec())).is_err() => return,
                    Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                        return drop(sender.send(Err(error)));
                    }
                    _ => {}
                }
            }
        });
        Chunks { chunks, current: Cursor::default(), error: None }
    }
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if self.current.position() == self.current.get_ref().len() as u64 {
            self.current = Cursor::new(self.chunks.recv().unwrap_or(Ok(Vec::new()))?);
        }
        self.current.read(buffer)
    }
}
