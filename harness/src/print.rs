//! Replacements for `print!`, `println!` and `eprintln!`. The standard macros panic on a closed pipe, but a run piped
//! into `head` must still end normally.

use std::fmt;
use std::io::{ErrorKind, Write};

use squall_checkers::history::text::printable;

macro_rules! print {
    ($($text:tt)*) => { $crate::print::to(std::io::stdout(), format_args!($($text)*)) };
}

macro_rules! println {
    ($($text:tt)*) => { $crate::print::to(std::io::stdout(), format_args!("{}\n", format_args!($($text)*))) };
}

macro_rules! eprintln {
    ($($text:tt)*) => { $crate::print::to(std::io::stderr(), format_args!("{}\n", format_args!($($text)*))) };
}

/// Writes a text with its secrets hidden and its control characters escaped, so that nodes, clients and labels cannot
/// control the terminal. Any write error other than a broken pipe is reported on standard error, if possible.
pub(crate) fn to(mut out: impl Write, text: fmt::Arguments<'_>) {
    // Write the text in one call, so that it does not interleave with the output of other processes.
    match out
        .write_all(printable(&crate::secrets::hidden(text.to_string())).as_bytes())
        .and_then(|()| out.flush())
    {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let _ = writeln!(std::io::stderr(), "warning  cannot write output: {error}");
        }
        _ => {}
    }
}
