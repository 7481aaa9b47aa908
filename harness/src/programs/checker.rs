//! A checker that is a command: it reads the history as JSON lines, and prints the anomalies that it finds.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write as _};
use std::time::Duration;

use serde::Deserialize;
use squall_checkers::history::Pairs;
use squall_checkers::history::sentence::Mark;
use squall_checkers::history::text::{count, one_line, thousands};
use squall_checkers::{
    Anomaly, Budget, Checker, Count, History, Process, Properties, Value, Verdict, sentence,
};
use squall_targets::user_test::big_integers;

use super::process::{Failure, Program, wait};

/// The number of anomalies that a verdict keeps. Further ones are only counted, except for the first with each name.
const ANOMALIES_MAX: usize = 100;

/// The number of different names of anomalies. Further ones are all called [`FURTHER`].
const NAMES_MAX: usize = 100;
const FURTHER: &str = "further-anomalies";

/// The number of events that a witness keeps, and the number of its operations that the proof lists.
const WITNESS_MAX: usize = 1000;
const STEPS_MAX: usize = 20;

/// The lengths at which texts are cut.
const MESSAGE_CHARS: usize = 1000;
const VALUE_CHARS: usize = 200;

/// The longest name of an anomaly.
const NAME_CHARS: usize = 64;

/// The time that a checker gets for each event, in addition to its time-out.
const PER_EVENT: Duration = Duration::from_micros(100);

const FORM: &str = r#"{"anomaly": NAME, "message": TEXT, "witness": [INDEX, ..]} or {"checked": COUNT}"#;

/// A line that a checker prints: an anomaly, or its conclusion.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Line {
    anomaly: Option<String>,
    message: Option<String>,
    #[serde(default)]
    witness: Vec<usize>,
    key: Option<Value>,
    /// Whether no later event could undo the anomaly.
    #[serde(default)]
    safety: bool,
    /// The number of operations that were examined.
    checked: Option<usize>,
    /// Why the checker cannot decide.
    unknown: Option<String>,
}

/// The results that a checker has printed so far.
#[derive(Default)]
struct Findings {
    anomalies: Vec<Anomaly>,
    anomaly_count: usize,
    names: BTreeSet<String>,
    doubt: Option<String>,
    checked: Option<usize>,
}

/// The checker that runs a checker program once for each history.
#[derive(Clone)]
pub(super) struct CommandChecker(pub(super) Program);

impl Checker for CommandChecker {
    fn name(&self) -> &str {
        &self.0.name
    }

    fn properties(&self) -> Properties {
        Properties::default().reading_as_recorded()
    }

    fn check_within(&self, history: &History, budget: &Budget) -> Verdict {
        match self.run(history, budget) {
            Ok(findings) => findings.verdict(self.name()),
            Err(failure) => self.0.unknown(&failure),
        }
    }
}

impl CommandChecker {
    fn run(&self, history: &History, budget: &Budget) -> Result<Findings, Failure> {
        let input = events(history, budget).map_err(|why| Failure::new(format!("got no history: {why}")))?;
        let mut process = self.0.start(input.into())?;
        let allowance = Duration::from_secs(PER_EVENT.mul_f64(history.len() as f64).as_secs());
        let wait = wait(self.0.timeout.saturating_add(allowance), budget);
        let mut findings = Findings::default();
        let pairs = history.pairs();
        let is_cut_off = history.is_cut_off();
        while let Some(line) = process.next::<Line>(b"", FORM, &wait)? {
            findings.add(line, history, &pairs, is_cut_off).map_err(|what| process.failure(what))?;
        }
        process.exit(&wait)?;
        if findings.checked.is_none() && findings.doubt.is_none() && findings.anomalies.is_empty() {
            return Err(process.failure(r#"ended without printing {"checked": COUNT}"#));
        }
        Ok(findings)
    }
}

/// A temporary file without a name that holds the events, one per line.
fn events(history: &History, budget: &Budget) -> io::Result<File> {
    let mut out = BufWriter::new(tempfile::tempfile()?);
    for event in history.iter() {
        let index = event.index();
        let time = event.time_ns();
        let kind = event.kind().name();
        if index % 1024 == 0 {
            budget.ask().map_err(io::Error::other)?;
        }
        let process =
            if let Process::Client(id) = event.process() { id.into() } else { Value::from("nemesis") };
        let f = Value::from(event.f());
        let error = Value::from(event.error());
        let value = big_integers::unquoted(&event.value().to_string());
        write!(out, r#"{{"index":{index},"time":{time},"process":{process},"type":"{kind}","#)?;
        writeln!(out, r#""f":{f},"value":{value},"error":{error}}}"#)?;
    }
    let mut file = out.into_inner()?;
    file.rewind().map(|()| file)
}

impl Findings {
    fn add(&mut self, line: Line, history: &History, pairs: &Pairs, is_cut_off: bool) -> Result<(), String> {
        match (&line.anomaly, line.checked, &line.unknown) {
            (Some(name), None, None) => {
                validate(name, &line.witness, history.len())?;
                let message = one_line(line.message.as_deref().unwrap_or_default(), MESSAGE_CHARS);
                let sentence = if message.is_empty() { name.clone() } else { message };
                if is_cut_off && !line.safety {
                    let doubt = format!("the run was cut off before its final reads; until then: {sentence}");
                    self.doubt.get_or_insert(doubt);
                    return Ok(());
                }
                self.anomaly_count += 1;
                let name =
                    if self.names.len() < NAMES_MAX || self.names.contains(name) { name } else { FURTHER };
                if self.names.insert(name.to_owned()) || self.anomalies.len() < ANOMALIES_MAX {
                    let key = line.key.filter(|key| key.to_string().len() <= VALUE_CHARS);
                    self.anomalies
                        .push(Anomaly { key, ..anomaly(name, sentence, &line.witness, history, pairs) });
                }
            }
            (None, Some(checked), None) => self.checked = Some(checked),
            (None, None, Some(why)) => {
                let why = one_line(why, MESSAGE_CHARS);
                self.doubt.get_or_insert(format!("the checker could not decide: {why}"));
            }
            _ => return Err("printed a line without exactly one of anomaly, checked and unknown".to_owned()),
        }
        Ok(())
    }

    fn verdict(self, name: &str) -> Verdict {
        match (self.doubt, self.checked) {
            _ if self.anomaly_count > 0 => {
                Verdict::of(name, self.anomalies).count(Count::Anomalies, self.anomaly_count)
            }
            (Some(doubt), _) => Verdict::unknown(name, doubt),
            (None, Some(checked @ 1..)) => {
                Verdict::valid(name, format!("no anomaly in {}", count(checked, "operation")))
                    .count(Count::Ops, checked)
            }
            (None, _) => Verdict::unknown(name, format!("the checker {name} examined no operation")),
        }
    }
}

fn validate(name: &str, witness: &[usize], events: usize) -> Result<(), String> {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
    if name.is_empty() || name.len() > NAME_CHARS || !is_plain {
        return Err(format!(
            "named an anomaly `{}`: use up to {NAME_CHARS} letters, digits, `-` and `_`, and put the rest into \
             its message",
            one_line(name, VALUE_CHARS)
        ));
    }
    match witness.iter().max() {
        None => {
            Err(format!("reported {name} without a witness: list the index of each event that proves it"))
        }
        Some(index) if *index >= events => Err(format!(
            "named event {index} as a witness of {name}, but the history has {} events",
            thousands(events)
        )),
        Some(_) => Ok(()),
    }
}

/// An anomaly whose witness has both events of each operation that the checker has named.
fn anomaly(name: &str, message: String, named: &[usize], history: &History, pairs: &Pairs) -> Anomaly {
    let mut witness = Vec::new();
    for &at in named.iter().take(WITNESS_MAX) {
        witness.push(at);
        witness.extend(pairs.of(at));
    }
    witness.sort_unstable();
    witness.dedup();
    let firsts = witness.iter().filter(|&&at| pairs.of(at).is_none_or(|other| other > at));
    let mut steps = Vec::new();
    for &at in firsts.take(STEPS_MAX) {
        let last = history.get(pairs.of(at).unwrap_or(at));
        steps.push(sentence!("{}{}", Mark::Operation, last.proof_step(pairs)));
    }
    Anomaly { steps, ..Anomaly::new(name, sentence!("{message}"), witness) }
}
