//! Measures the processor time of `squall check FILE` on large valid histories. Prints the table of
//! `harness/docs/guide/HISTORIES.md`, each row the best of five runs. Exits with 1 if a verdict is not valid.
//!
//! `cargo bench -p squall --bench check`

use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

const CLIENTS: usize = 10;
const RUNS: usize = 5;

/// A history to time.
struct Row {
    about: &'static str,
    ops: u64,
    keys: u64,
    /// Shares of the operations.
    appends: f64,
    time_outs: f64,
    line: fn(&Event) -> String,
}

const PLAIN: Row = Row { about: "", ops: 1_000_000, keys: 1_000, appends: 0.0, time_outs: 0.0, line: own };

const ROWS: [Row; 6] = [
    Row { about: "10^6 register operations on 1,000 keys, JSON lines", ..PLAIN },
    Row {
        about: "the same with named processes, times since 1970 and a further field",
        line: foreign,
        ..PLAIN
    },
    Row { about: "10^6 operations on one register, Jepsen's log", keys: 1, line: jepsen, ..PLAIN },
    Row { about: "10^6 puts and gets on 1,000 keys, Porcupine's format", line: porcupine, ..PLAIN },
    Row { about: "the same with 40 % appends", appends: 0.4, line: porcupine, ..PLAIN },
    Row {
        about: "10^5 operations on one key, 10 % time-outs",
        ops: 100_000,
        keys: 1,
        time_outs: 0.1,
        ..PLAIN
    },
];

#[derive(Clone)]
struct Event {
    index: u64,
    process: usize,
    kind: &'static str,
    f: &'static str,
    key: u64,
    /// The numbers that were written since the last write, that one included.
    value: Vec<u64>,
}

impl Event {
    fn number(&self, none: &str) -> String {
        self.value.first().map_or_else(|| none.to_owned(), u64::to_string)
    }
}

fn own(event @ Event { index, process, kind, f, key, .. }: &Event) -> String {
    let (time, value) = (index * 12_345, event.number("null"));
    format!(
        r#"{{"index":{index},"time":{time},"process":{process},"type":"{kind}","f":"{f}","value":[{key},{value}]}}"#
    )
}

fn foreign(event @ Event { index, process, kind, f, key, .. }: &Event) -> String {
    let (time, value) = (1_767_225_600_000_000_000 + index * 12_345, event.number("null"));
    format!(
        r#"{{"time":{time},"process":"c{process}","node":"n1","type":"{kind}","f":"{f}","value":{value},"key":{key}}}"#
    )
}

fn jepsen(event @ Event { process, kind, f, .. }: &Event) -> String {
    format!("INFO  jepsen.util - {process}\t:{kind}\t:{f}\t{}", event.number("nil"))
}

fn porcupine(Event { process, kind, f, key, value, .. }: &Event) -> String {
    let text: String = value.iter().map(|n| format!("x {n} y")).collect();
    let (f, value) = match (*f, *kind) {
        ("read", "invoke") => ("get", "nil".to_owned()),
        ("read", _) => ("get", format!("{text:?}")),
        ("write", _) => ("put", format!("{text:?}")),
        _ => (*f, format!("{text:?}")),
    };
    format!("{{:process {process}, :type :{kind}, :f :{f}, :key \"{key}\", :value {value}}}")
}

/// Clients move at random, and an operation takes effect at its completion.
fn write(row: &Row, path: &Path) -> io::Result<()> {
    let (mut out, mut rng) = (BufWriter::new(File::create(path)?), SmallRng::seed_from_u64(1));
    let mut state = vec![Vec::new(); row.keys as usize];
    let mut open: Vec<Option<Event>> = vec![None; CLIENTS];
    let mut processes: Vec<usize> = (0..CLIENTS).collect();
    for index in 0..2 * row.ops {
        let client = rng.random_range(0..CLIENTS);
        let event = match open[client].take() {
            Some(mut event) => {
                let held = &mut state[event.key as usize];
                match event.f {
                    "read" => event.value.clone_from(held),
                    "write" => held.clone_from(&event.value),
                    _ => held.extend(&event.value),
                }
                let times_out = rng.random_bool(row.time_outs);
                processes[client] += CLIENTS * usize::from(times_out);
                Event { index, kind: if times_out { "info" } else { "ok" }, ..event }
            }
            None => {
                let f = match rng.random::<f64>() {
                    drawn if drawn < 0.5 => "read",
                    drawn if drawn < 0.5 + row.appends => "append",
                    _ => "write",
                };
                let (key, value) =
                    (rng.random_range(0..row.keys), Vec::from_iter((f != "read").then_some(index)));
                open[client]
                    .insert(Event { index, process: processes[client], kind: "invoke", f, key, value })
                    .clone()
            }
        };
        writeln!(out, "{}", (row.line)(&event))?;
    }
    out.flush()
}

/// Seconds on the processor of all children that have ended.
fn children_seconds() -> f64 {
    /// The unit of `/proc/self/stat` on Linux.
    const TICKS: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    fields.skip(13).take(2).map(|ticks| ticks.parse::<f64>().expect("a number")).sum::<f64>() / TICKS
}

fn main() -> io::Result<ExitCode> {
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("history");
    println!("| history | MiB | seconds |\n|---|---|---|");
    for row in &ROWS {
        write(row, &path)?;
        let mut least = f64::INFINITY;
        for _ in 0..RUNS {
            let before = children_seconds();
            let status = Command::new(env!("CARGO_BIN_EXE_squall"))
                .arg("check")
                .arg(&path)
                .stdout(Stdio::null())
                .status()?;
            if !status.success() {
                eprintln!("{}: {status}", row.about);
                return Ok(ExitCode::FAILURE);
            }
            least = least.min(children_seconds() - before);
        }
        println!("| {} | {} | {least:.2} |", row.about, path.metadata()?.len() >> 20);
    }
    Ok(ExitCode::SUCCESS)
}
