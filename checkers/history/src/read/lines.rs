//! Streaming for formats with one record per line. The whole file is never held in memory.

use std::io::{self, BufRead};

use super::loader::Loader;
use crate::syntax::cursor::Cursor;
use crate::syntax::error::{Parse, ParseError, ReadError};

/// A longer line is an error: it bounds the memory that a corrupt file can take.
const LINE_BYTES_MAX: usize = 1 << 28;

/// A line-based format.
pub(crate) trait Lines {
    /// Parses the line under the cursor, leaving the cursor before the newline.
    fn line(&mut self, c: &mut Cursor<'_>, line: usize) -> Parse<()>;

    /// Takes the lines after this one that were parsed ahead, as [`Loader::push_parsed`] does.
    fn take_parsed(&mut self, _: &mut Cursor<'_>, _line: usize) -> usize {
        0
    }

    /// The loader that receives the parsed events.
    fn loader(&mut self) -> &mut Loader;
}

/// Reads all lines from `source`. An incomplete last line without a newline marks the file as torn and is not an error.
pub(crate) fn read_lines(
    mut source: impl BufRead,
    file: &str,
    format: &mut impl Lines,
) -> Result<(), ReadError> {
    // The beginning of a line that did not end in the source's buffer. All other lines are parsed in that buffer.
    let (mut begun, mut line) = (Vec::new(), 1);
    loop {
        let text = match source.fill_buf() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            Err(e) => return Err(ParseError::new(0, "readable data", e.to_string()).locate(file, b"", line)),
            Ok([]) => return last_line(&begun, file, line, format),
            Ok(text) => text,
        };
        let newline =
            if begun.is_empty() { memchr::memrchr(b'\n', text) } else { memchr::memchr(b'\n', text) };
        let used = newline.map_or(text.len(), |at| at + 1);
        if newline.is_some() && begun.is_empty() {
            lines(&text[..used], file, &mut line, format)?;
        } else if begun.len() + used > LINE_BYTES_MAX {
            let misread =
                ParseError::new(0, format!("a line of at most {LINE_BYTES_MAX} bytes"), "a longer one");
            return Err(misread.locate(file, b"", line));
        } else {
            begun.extend_from_slice(&text[..used]);
            if newline.is_some() {
                lines(&begun, file, &mut line, format)?;
                begun.clear();
            }
        }
        source.consume(used);
    }
}

/// Reads whole lines, each with its newline.
fn lines(text: &[u8], file: &str, line: &mut usize, format: &mut impl Lines) -> Result<(), ReadError> {
    let mut c = Cursor { text, at: 0, one_line: true };
    while c.at < text.len() {
        let start = c.at;
        format.line(&mut c, *line).map_err(|mut misread| {
            misread.at -= start;
            misread.locate(file, &text[start..], *line)
        })?;
        *line += 1 + format.take_parsed(&mut c, *line);
        c.at += 1;
    }
    format.loader().ahead.borrow_mut().text_offset += text.len() as u64;
    Ok(())
}

fn last_line(text: &[u8], file: &str, line: usize, format: &mut impl Lines) -> Result<(), ReadError> {
    // A machine crash can leave zeros in place of data that had not been written yet.
    let end = text.iter().rposition(|&b| b != 0).map_or(0, |at| at + 1);
    format.loader().torn |= end < text.len();
    let text = &text[..end];
    match format.line(&mut Cursor { text, at: 0, one_line: true }, line) {
        Err(misread) if misread.at_end => {
            format.loader().torn = true;
            format.loader().torn_at = Some(misread.locate(file, text, line));
            Ok(())
        }
        other => other.map_err(|misread| misread.locate(file, text, line)),
    }
}

/// Skips trailing white space. Fails, reporting `what` as expected, if the line does not end there.
pub(crate) fn end_of_line(c: &mut Cursor<'_>, what: &'static str) -> Parse<()> {
    c.skip_space();
    match c.peek() {
        None | Some(b'\n') => Ok(()),
        Some(_) => Err(c.misread(what)),
    }
}

/// Whether nothing is left of the line but white space.
pub(crate) fn is_blank(c: &mut Cursor<'_>) -> bool {
    c.skip_space();
    matches!(c.peek(), None | Some(b'\n'))
}
