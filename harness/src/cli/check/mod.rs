//! `squall check`: judge stored runs, or histories from elsewhere.

mod choice;
mod follow;
mod hints;
mod interrupt;
mod long_file;
mod output;
mod profile;
mod sources;
mod stored;
mod table;
pub(crate) mod witness;

use std::fs::File;
use std::io::{self, Read, Seek as _};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::{Error, Result, bail};
use squall_checkers::history::text::count;
use squall_checkers::history::{self, FileFormat, Parsed, ReadOptions};
use squall_checkers::parallel::{in_parallel, threads};
use squall_checkers::registry::{self, Facts};
use squall_checkers::{Budget, History, Judge, Profile, Spent, Verdict};
use squall_results::{Report, Run, RunConfig, RunData, Store, Totals};

use self::choice::{Choice, Chosen};
use self::follow::{Followed, Watch};
use self::interrupt::Interrupt;
use self::output::{documents, texts};
use self::sources::{Named, etcd_report, jepsen_history, one_after_the_other};
use self::witness::{Place, is_history};
use super::args::CheckArgs;
use super::{BadArgument, NothingRan};
use crate::Squall;
use crate::exit::Exit;
use crate::output::try_to_write;
use crate::programs::Names;

/// How often to check for a signal while waiting for input.
const LISTEN: Duration = Duration::from_millis(50);

/// The default of `--time-cap`.
const TIME_CAP: Duration = Duration::from_secs(600);

/// Judges the histories and prints the verdicts. A stored run keeps the new verdict and gets a new report.
pub(super) fn check(squall: &Squall, args: &CheckArgs, store: &Store, json: bool) -> Result<Exit> {
    if args.histories.iter().filter(|name| *name == "-").count() > 1 {
        bail!(BadArgument("`-` (standard input) can be given only once".to_owned()));
    }
    let checking = Checking {
        args,
        store,
        choice: Choice::new(squall, args)?,
        read_options: sources::read_options(args)?,
        interrupt: Interrupt::listen()?,
        memory_bytes: args.memory_cap.map(|bytes| bytes / threads(args.histories.len())),
    };
    let witness = Place::of(args, store, json)?;
    check_report(args, store)?;
    if !checking.choice.programs.names.is_empty() {
        let started = checking.choice.programs.start(&checking.budget(Instant::now()));
        if let Some(exit) = checking.interrupt.received() {
            return Ok(exit);
        }
        started?;
    }
    let mut judged = in_parallel(&args.histories, |name| checking.history(name));
    if let (Some(path), [Ok(judged)]) = (&args.report, &mut judged[..]) {
        // A report that cannot be written changes no verdict.
        let run = store.find(&args.histories[0]).ok().filter(|run| run.id() == judged.data.id);
        let report = run.iter().fold(Report::new(&judged.data), Report::with_evidence_of);
        match report.save(path) {
            Ok(()) => judged.report = Some(path.display().to_string()),
            Err(error) => eprintln!("error: {error:#}"),
        }
    }
    let said = if json { documents(&args.histories, &judged)? } else { texts(&args.histories, &judged)? };
    // Print the verdict first, so that a failure to write the witness cannot hide it.
    match &witness {
        Some(place) if place.is_output() => crate::print::to(std::io::stderr(), format_args!("{said}")),
        _ => print!("{said}"),
    }
    if let Some(place) = &witness {
        let names = args.histories.iter().map(String::as_str);
        let whole = names.zip(&judged).filter_map(|(name, judged)| Some((name, judged.as_ref().ok()?)));
        place.write(args, whole).unwrap_or_else(|error| eprintln!("error: there is no witness: {error:#}"));
    }
    if judged.len() == 1 {
        let exit = judged.remove(0)?.verdict().valid.into();
        return Ok(checking.interrupt.received().unwrap_or(exit));
    }
    for (name, error) in
        args.histories.iter().zip(&judged).filter_map(|(name, judged)| Some((name, judged.as_ref().err()?)))
    {
        eprintln!("error: {}", of_file(name, error));
    }
    Ok(checking.interrupt.received().unwrap_or(table::worst(&judged)))
}

/// Validates `--report` before any check starts: a report must not overwrite a history or another report.
fn check_report(args: &CheckArgs, store: &Store) -> Result<()> {
    let Some(path) = &args.report else { return Ok(()) };
    let shown = path.display();
    if args.histories.len() > 1 {
        bail!(BadArgument(format!("--report {shown} needs exactly one history")));
    }
    if path.is_dir() || is_history(path, &args.histories[0], store) {
        bail!(BadArgument(format!("--report {shown} is a folder or the history itself: name another file")));
    }
    try_to_write(path)
        .map_err(|error| BadArgument(format!("--report {shown} cannot be written: {error}")))?;
    Ok(())
}

/// Formats an error, prefixed with the history's name unless the message already contains it.
fn of_file(name: &str, error: &Error) -> String {
    let text = format!("{error:#}");
    let says = text.split([' ', ':', ',']).any(|word| word == name);
    if says { text } else { format!("{name}: {text}") }
}

/// The settings and state needed to judge the histories named on the command line.
struct Checking<'a> {
    args: &'a CheckArgs,
    store: &'a Store,
    choice: Choice<'a>,
    read_options: ReadOptions,
    interrupt: Interrupt,
    memory_bytes: Option<usize>,
}

/// Histories may take this much memory whatever `--memory-cap` says, so that a small cap limits only the checkers.
const HISTORY_ALLOWED: usize = 64 << 20;

/// A reader that fails once the caller has stopped waiting for the history, which frees the parser's memory.
struct WhileAwaited<R>(R, Weak<()>);

impl<R: Read> Read for WhileAwaited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.1.strong_count() == 0 { Err(io::Error::other("given up")) } else { self.0.read(buffer) }
    }
}

/// A history with its verdict.
struct Judged {
    data: RunData,
    /// The file format, for an external history.
    format: Option<FileFormat>,
    /// Whether its operations are transactions, whose parts name their keys.
    of_transactions: bool,
    /// Its checkers and how they were chosen, if the user did not name them.
    why: Option<String>,
    report: Option<String>,
    /// The results for all models, with `--profile`.
    profile: Option<Profile>,
}

impl Judged {
    /// The verdict on a history that was not read to its end.
    fn unread(name: &str, spent: Spent) -> Judged {
        let verdict = Some(Verdict::unknown(name, format!("the history was still being read when {spent}")));
        let data = RunData { id: name.to_owned(), verdict, ..RunData::default() };
        Judged { data, format: None, of_transactions: false, why: None, report: None, profile: None }
    }

    /// An external history with its verdict, or with that of `--profile`.
    fn of_import(
        name: &str,
        parsed: Parsed,
        (Chosen { judge, why }, facts): (Chosen, Facts),
        (mut verdict, profile): (Verdict, Option<Profile>),
    ) -> Judged {
        let (format, Parsed { history, warnings, .. }) = (parsed.file_format(), parsed);
        let names: Vec<&str> = judge.checkers().iter().map(|checker| checker.name()).collect();
        let why = why.map(|why| format!("{}, {why}", names.join(", ")));
        let mut data = RunData { id: name.to_owned(), history, notes: warnings, ..RunData::default() };
        if profile.is_none() {
            // The hints are about the way in which built-in checkers read a history.
            if judge.checkers().iter().any(|checker| !checker.properties().as_recorded) {
                data.notes.extend(hints::hints(&data.history, format, &judge, &verdict));
            }
            verdict.checker = name.to_owned();
        }
        data.verdict = Some(verdict);
        Judged {
            data,
            format: Some(format),
            of_transactions: facts.transactions(),
            why,
            report: None,
            profile,
        }
    }

    fn verdict(&self) -> &Verdict {
        self.data.verdict.as_ref().expect("it was judged")
    }

    /// The names of the checkers.
    fn checkers(&self) -> Vec<&str> {
        self.verdict().parts.iter().map(|part| part.checker.as_str()).collect()
    }
}

impl Checking<'_> {
    fn history(&self, name: &str) -> Result<Judged> {
        if name == "-" {
            return self.standard_input();
        }
        // Use `!is_dir` rather than `is_file`, so that pipes are accepted too.
        if Path::new(name).exists() && !Path::new(name).is_dir() {
            let path = name.to_owned();
            return self.read(name, Some(Path::new(name)), &Named::default(), || File::open(path));
        }
        let folder = Path::new(name);
        if let Some(path) = jepsen_history(folder) {
            return self.read(&path.display().to_string(), Some(&path.clone()), &Named::of(folder), || {
                File::open(path)
            });
        }
        match etcd_report(folder) {
            files if files.is_empty() => self.run(name),
            files => self.read(name, None, &Named::default(), move || one_after_the_other(&files)),
        }
    }

    /// Judges standard input when it ends, or as soon as it shows a violation.
    fn standard_input(&self) -> Result<Judged> {
        let (name, named, opened) = ("standard input", Named::default(), Instant::now());
        let mut input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
        let is_file = input.metadata().is_ok_and(|input| input.is_file());
        if is_file || self.args.profile || self.args.memory_cap.is_some() {
            let is_unread = input.stream_position().is_ok_and(|at| at == 0);
            return self.read(name, is_unread.then_some(Path::new("/dev/stdin")), &named, || Ok(input));
        }
        let prepare = |mut parsed: Parsed| {
            let (chosen, facts) = self.prepare(&mut parsed, name, &named).ok()?;
            let is_guessed = self.choice.is_open() && parsed.history.origin().is_none();
            if is_guessed && !follow::determines_checker(&facts) {
                return None;
            }
            self.begin_with_initial(&chosen.judge, &mut parsed.history).ok()?;
            Some((parsed.history, chosen.judge))
        };
        let is_late = || self.args.time_cap.is_some_and(|cap| opened.elapsed() > cap);
        let must_stop = || is_late() || self.interrupt.received().is_some();
        // The default time limit covers only the check, not the time that the other program takes to write the history.
        let begin = || if self.args.time_cap.is_some() { opened } else { Instant::now() };
        crate::long_run::bytes_max()?;
        let judge_in_parts = &|path: &Path, is_open| self.in_parts(path, name, &named, is_open, begin());
        let watch =
            Watch { options: &self.read_options, prepare: &prepare, judge_in_parts, must_stop: &must_stop };
        let (input, is_cut_off) = match watch.follow(io::stdin())? {
            Followed::Input { input, is_cut_off } => (input, is_cut_off),
            Followed::Judged(judged) => return Ok(*judged),
        };
        self.whole(name, &named, is_cut_off, begin(), || Ok(input))
    }

    /// Reads an external history, and judges it. `path` is its file, if it has only one.
    fn read<R: Read>(
        &self,
        name: &str,
        path: Option<&Path>,
        named: &Named,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Result<Judged> {
        let begun = Instant::now();
        let in_parts = path.map_or(Ok(None), |path| self.long_file(path, name, named, begun))?;
        in_parts.map_or_else(|| self.whole(name, named, false, begun, open), Ok)
    }

    /// Parses a history within the time and memory caps, on a separate thread so that Ctrl-C works while a pipe is
    /// idle.
    fn parse<R: Read>(
        &self,
        name: &str,
        options: ReadOptions,
        begun: Instant,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Result<Result<Parsed, Spent>> {
        let path = name.to_owned();
        let (read, reading) = mpsc::channel();
        let (waiting, resident_before) = (Arc::new(()), crate::sys::resident_bytes());
        let awaited = Arc::downgrade(&waiting);
        std::thread::spawn(move || {
            let parsed = match open() {
                Ok(source) => {
                    history::read_with(WhileAwaited(source, awaited), &path, &options).map_err(Error::from)
                }
                Err(error) => Err(BadArgument(format!("{path} cannot be read: {error}")).into()),
            };
            // After a signal the receiver is gone.
            let _ = read.send(parsed);
        });
        loop {
            if let Some(cap) = self.args.memory_cap {
                let grown = crate::sys::resident_bytes().saturating_sub(resident_before);
                if grown > cap.max(HISTORY_ALLOWED) {
                    return Ok(Err(Spent::Memory { wanted: grown, cap }));
                }
            }
            match reading.recv_timeout(LISTEN) {
                Ok(parsed) => return parsed.map(Ok),
                Err(RecvTimeoutError::Timeout) if begun.elapsed() > self.time_cap() => {
                    return Ok(Err(Spent::Time(self.time_cap())));
                }
                Err(RecvTimeoutError::Timeout) if self.interrupt.received().is_none() => {}
                Err(_) => bail!(NothingRan(format!("{name} was not read to its end"))),
            }
        }
    }

    fn time_cap(&self) -> Duration {
        self.args.time_cap.unwrap_or(TIME_CAP)
    }

    /// The budget of a history whose reading began at this time.
    fn budget(&self, begun: Instant) -> Arc<Budget> {
        let mut budget = Budget::default();
        if let Some(bytes) = self.memory_bytes {
            budget = budget.memory_bytes(bytes);
        }
        self.interrupt.watch(budget.time_since(begun, self.time_cap()))
    }

    /// Brings an external history into the form in which it is judged, and chooses its judge.
    fn prepare(&self, parsed: &mut Parsed, name: &str, named: &Named) -> Result<(Chosen, Facts)> {
        let history = &mut parsed.history;
        if !history.iter().any(|op| op.is_client()) {
            let why = match parsed.warnings.last().filter(|_| parsed.torn) {
                Some(torn) => format!("{name}: {torn}"),
                None => format!("{name} has no operations by clients: there is nothing to judge"),
            };
            bail!(NothingRan(why));
        }
        let config = run_of_file(Path::new(name)).map(|(run, config)| {
            run.complete_history(&config, history);
            config
        });
        // A workload's checkers ignore `--key`, so they apply only if it agrees with the recorded history.
        let is_as_recorded = self.args.key.is_none_or(|keyed| keyed == history.is_keyed());
        if let Some(keyed) = self.args.key {
            history.set_keyed(keyed);
        }
        // The user's programs read the events as they were recorded.
        let has_programs = !self.choice.programs.names.is_empty();
        if !has_programs || self.choice.has_built_in() {
            parsed.warnings.extend(history.habits().iter().map(|&habit| habit.to_owned()));
        }
        if !has_programs && !history.habits().is_empty() {
            *history = history.canonical().clone();
        }
        let facts = Facts::of(history);
        let run = history.origin().map(|origin| (origin, Names::of_run(origin, config.as_ref(), history)));
        let keeps_judge = |it: &Names| (is_as_recorded || !it.is_empty()) && self.choice.keeps_judge(it);
        let chosen = match run.filter(|(_, programs)| keeps_judge(programs)) {
            Some((origin, programs)) => self.choice.of_run(origin, config.as_ref(), &programs)?,
            None => match self.choice.of_folder(named, &facts) {
                Some(chosen) => chosen,
                None => self.choice.of_operations(history, &facts)?,
            },
        };
        if let Some(checker) = chosen.judge.measures_time().filter(|_| history.lacks_time_unit()) {
            bail!(BadArgument(format!(
                "{name}: the times are fractions of an unknown unit, and {checker} measures time; state the unit, \
                 as in --time-unit s"
            )));
        }
        Ok((chosen, facts))
    }

    /// Loads an external history, and judges it. `is_open` says that the writer has not finished.
    fn whole<R: Read>(
        &self,
        name: &str,
        named: &Named,
        is_open: bool,
        begun: Instant,
        open: impl FnOnce() -> io::Result<R> + Send + 'static,
    ) -> Result<Judged> {
        let mut parsed = match self.parse(name, self.read_options.clone(), begun, open)? {
            Ok(parsed) => parsed,
            Err(spent) => return Ok(Judged::unread(name, spent)),
        };
        if is_open {
            parsed.warnings.push(still_open(parsed.history.len()));
            parsed.history.mark_cut_off();
        }
        let (chosen, facts) = self.prepare(&mut parsed, name, named)?;
        let judged = self.judge(&chosen.judge, &mut parsed.history, &self.budget(begun))?;
        Ok(Judged::of_import(name, parsed, (chosen, facts), judged))
    }

    fn begin_with_initial(&self, judge: &Judge, history: &mut History) -> Result<(), BadArgument> {
        let Some(initial) = &self.args.initial else { return Ok(()) };
        if !self.choice.programs.names.models.is_empty() && !self.choice.has_built_in() {
            history.set_initial(initial.clone());
            return Ok(());
        }
        registry::begin_with(history, &Facts::of(history), judge.checkers(), initial).map_err(BadArgument)
    }

    /// Applies `--initial`, and returns the judge's verdict, or that of `--profile` with the profile.
    fn judge(
        &self,
        judge: &Judge,
        history: &mut History,
        budget: &Budget,
    ) -> Result<(Verdict, Option<Profile>)> {
        self.begin_with_initial(judge, history)?;
        if !self.args.profile {
            return Ok((judge.judge(history, budget), None));
        }
        let (profile, verdict) = Judge::profile(history, budget).map_err(BadArgument)?;
        Ok((verdict, Some(profile)))
    }
}

fn still_open(events: usize) -> String {
    format!("the input was still open; the verdict covers its first {}", count(events, "event"))
}

/// The stored run whose history is this file, with its configuration.
fn run_of_file(file: &Path) -> Option<(Run, RunConfig)> {
    let file = file.canonicalize().ok()?;
    let run = Some(Run::at(file.parent()?)).filter(|run| run.history_path() == file)?;
    let config = run.config().ok()?;
    Some((run, config))
}

/// How a history was read: the numbers of operations and clients, whether it has keys, and its initial value.
fn describe_history(history: &History, of_transactions: bool) -> String {
    let (ops, clients) = Totals::ops_and_clients(history);
    let omitted: usize = history.omitted().iter().map(|operations| operations.count).sum();
    let ops = count(ops + omitted, "operation");
    let mut said = match history.excerpt_ns() {
        Some(_) => format!("{ops}, checked in parts"),
        None => format!("{ops} of {}", count(clients, "client")),
    };
    if !of_transactions {
        said += if history.is_keyed() { ", values are [key, value]" } else { ", without keys" };
    }
    if let Some(initial) = history.initial() {
        said += &format!(", initially {initial}");
    }
    said
}
