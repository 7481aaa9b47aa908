//! Writes valid histories of registers in four formats.

use std::io::{self, Write};

use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

const CLIENTS: usize = 10;

/// The size and the format of a history.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) ops: u64,
    pub(crate) keys: u64,
    /// The fractions of operations that are appends, and that time out.
    pub(crate) appends: f64,
    pub(crate) time_outs: f64,
    pub(crate) line: fn(&Event) -> String,
}

#[derive(Clone)]
pub(crate) struct Event {
    index: u64,
    process: usize,
    kind: &'static str,
    f: &'static str,
    key: u64,
    /// A register's value: the number of the last write, followed by the numbers appended since.
    value: Vec<u64>,
    is_applied: bool,
}

impl Event {
    fn apply(&mut self, state: &mut [Vec<u64>]) {
        let held = &mut state[self.key as usize];
        match self.f {
            "read" => self.value.clone_from(held),
            "write" => held.clone_from(&self.value),
            _ => held.extend(&self.value),
        }
        self.is_applied = true;
    }

    fn number(&self, none: &str) -> String {
        self.value.first().map_or_else(|| none.to_owned(), u64::to_string)
    }
}

pub(crate) fn own(event @ Event { index, process, kind, f, key, .. }: &Event) -> String {
    let (time, value) = (index * 12_345, event.number("null"));
    format!(
        r#"{{"index":{index},"time":{time},"process":{process},"type":"{kind}","f":"{f}","value":[{key},{value}]}}"#
    )
}

pub(crate) fn foreign(event @ Event { index, process, kind, f, key, .. }: &Event) -> String {
    let (time, value) = (1_767_225_600_000_000_000 + index * 12_345, event.number("null"));
    format!(
        r#"{{"time":{time},"process":"c{process}","node":"n1","type":"{kind}","f":"{f}","value":{value},"key":{key}}}"#
    )
}

pub(crate) fn jepsen(event @ Event { process, kind, f, .. }: &Event) -> String {
    format!("INFO  jepsen.util - {process}\t:{kind}\t:{f}\t{}", event.number("nil"))
}

pub(crate) fn porcupine(Event { process, kind, f, key, value, .. }: &Event) -> String {
    let text: String = value.iter().map(|n| format!("x {n} y")).collect();
    let (f, value) = match (*f, *kind) {
        ("read", "invoke") => ("get", "nil".to_owned()),
        ("read", _) => ("get", format!("{text:?}")),
        ("write", _) => ("put", format!("{text:?}")),
        _ => (*f, format!("{text:?}")),
    };
    format!("{{:process {process}, :type :{kind}, :f :{f}, :key \"{key}\", :value {value}}}")
}

/// Writes a history in which clients take steps in random order. Half of the operations take effect at their
/// invocation, and the others at their completion.
pub(crate) fn write(load: Load, out: &mut dyn Write) -> io::Result<()> {
    let mut rng = SmallRng::seed_from_u64(1);
    let mut state = vec![Vec::new(); load.keys as usize];
    let mut open: Vec<Option<Event>> = vec![None; CLIENTS];
    let mut processes: Vec<usize> = (0..CLIENTS).collect();
    for index in 0..2 * load.ops {
        // The last events complete the open operations, which some peers require.
        let is_ending = open.iter().flatten().count() as u64 == 2 * load.ops - index;
        let client = open.iter().position(|open| is_ending && open.is_some());
        let client = client.unwrap_or_else(|| rng.random_range(0..CLIENTS));
        let event = match open[client].take() {
            Some(mut event) => {
                if !event.is_applied {
                    event.apply(&mut state);
                }
                let times_out = rng.random_bool(load.time_outs);
                processes[client] += CLIENTS * usize::from(times_out);
                Event { index, kind: if times_out { "info" } else { "ok" }, ..event }
            }
            None => {
                let f = match rng.random::<f64>() {
                    drawn if drawn < 0.5 => "read",
                    drawn if drawn < 0.5 + load.appends => "append",
                    _ => "write",
                };
                let (key, value) =
                    (rng.random_range(0..load.keys), Vec::from_iter((f != "read").then_some(index)));
                let process = processes[client];
                let invocation = Event { index, process, kind: "invoke", f, key, value, is_applied: false };
                let pending = open[client].insert(invocation.clone());
                if rng.random() {
                    pending.apply(&mut state);
                }
                invocation
            }
        };
        writeln!(out, "{}", (load.line)(&event))?;
    }
    Ok(())
}
