//! Exports events as a JSON array or as CSV.

use std::io::{self, Write};

use squall_history::text::looks_like_formula;
use squall_history::{History, write_jsonl};

/// Writes one array of operations.
///
/// # Errors
/// Fails if writing to `out` fails.
pub fn write_json(history: &History, out: &mut dyn Write) -> io::Result<()> {
    let mut lines = Vec::new();
    write_jsonl(history, &mut lines)?;
    // Skip the optional header line, which describes how to interpret the values. Other tools cannot read it.
    let is_op = |line: &&[u8]| !line.is_empty() && !line.starts_with(b"{\"history\":");
    for (nth, line) in lines.split(|&byte| byte == b'\n').filter(is_op).enumerate() {
        out.write_all(if nth == 0 { b"[" } else { b",\n" })?;
        out.write_all(line)?;
    }
    out.write_all(if history.is_empty() { b"[]\n" } else { b"]\n" })
}

/// Writes a table with a row for each event; values are JSON.
///
/// A function name or error that a spreadsheet would run as a formula is prefixed with an apostrophe. squall's CSV
/// reader removes it again.
///
/// # Errors
/// Fails if writing to `out` fails.
pub fn write_csv(history: &History, out: &mut dyn Write) -> io::Result<()> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
    // Errors come from the system under test, and quotes alone do not keep a cell from being a formula.
    let escaped =
        |text: &str| if looks_like_formula(text) { quoted(&format!("'{text}")) } else { quoted(text) };
    writeln!(out, "index,time_ns,process,type,f,value,error")?;
    for event in history.iter() {
        writeln!(
            out,
            "{},{},{},{},{},{},{}",
            event.index(),
            event.time_ns(),
            event.process(),
            event.kind().name(),
            escaped(event.f()),
            quoted(&event.value().to_string()),
            event.error().map(escaped).unwrap_or_default()
        )?;
    }
    Ok(())
}
