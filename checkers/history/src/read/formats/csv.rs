//! CSV with a header and one row per event, as written by `squall export --to csv` and by spreadsheets.
//!
//! Columns are identified by name, in any order, like JSON fields. Cells are parsed as JSON. A cell that is not valid
//! JSON is a string, except for `None`, `True` and the like.

use std::borrow::Cow;

use serde_json::Value;

use crate::read::fields::{Field, Fields};
use crate::read::loader::Loader;
use crate::read::options::{ReadOptions, Role};
use crate::read::synonyms::Synonyms;
use crate::syntax::cursor::{Cursor, DEPTH_MAX};
use crate::syntax::error::{LineCounter, Parse};
use crate::syntax::json;
use crate::text::{list, looks_like_formula};

/// The cell separators that spreadsheets use.
const SEPARATORS: [u8; 3] = [b',', b';', b'\t'];

/// The cell separator, if this line is the header of a table of events.
pub(crate) fn separator(line: &[u8]) -> Option<u8> {
    separator_with(line, &ReadOptions::default())
}

/// Like `separator`, but honours the column names given by the user.
pub(crate) fn separator_with(line: &[u8], options: &ReadOptions) -> Option<u8> {
    // The strings of a list in a JSON or EDN event look like cells.
    if line.iter().find(|byte| !b"[( \t".contains(byte)) == Some(&b'{') {
        return None;
    }
    SEPARATORS.into_iter().find(|&separator| {
        let has = |role| {
            let mut cells = line.split(|&byte| byte == separator).map(String::from_utf8_lossy);
            cells.any(|cell| options.role_of(cell.trim().trim_matches('"')) == Some(role))
        };
        has(Role::F) && (has(Role::Type) || has(Role::Start))
    })
}

/// The cells of a line as a list for messages, if they are at least three words, as in the header of a table.
pub(crate) fn plain_header(line: &[u8]) -> Option<String> {
    let is_word = |cell: &&str| {
        cell.starts_with(char::is_alphabetic) && cell.chars().all(|c| c.is_alphanumeric() || "_-".contains(c))
    };
    let cells = str::from_utf8(line).ok()?.split(SEPARATORS.map(char::from));
    let cells = Vec::from_iter(cells.map(|cell| cell.trim().trim_matches('"')));
    (cells.len() >= 3 && cells.iter().all(is_word)).then(|| list(cells))
}

/// Reads the whole text.
pub(crate) fn table(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    while c.eat(b' ') || c.eat(b'\r') || c.eat(b'\n') {}
    let header = c.rest().split(|&byte| byte == b'\n').next().unwrap_or_default();
    let Some(separator) = separator_with(header, &loader.options) else {
        return Err(c.misread("a header with the columns type and f, such as process,type,f,value"));
    };
    // If the header has a space after a separator, such spaces are padding and not part of any cell.
    let is_padded = header.windows(2).any(|pair| pair == [separator, b' ']);
    let names = row(c, separator, true)?;
    let columns: Vec<Option<Field>> = names.iter().map(|name| loader.field(name)).collect();
    let named = columns.iter().flatten().fold(0, |bits, field| bits | field.bit());
    let mut lines = LineCounter::new();
    while !c.rest().is_empty() {
        let at = c.at;
        let cells = row(c, separator, is_padded)?;
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            continue;
        }
        if cells.len() > columns.len() {
            return Err(c.misread_since(at, format!("a row of {} cells, as in the header", columns.len())));
        }
        let mut fields = Fields::new(at);
        loader.begin_event();
        let (mut key, mut value, mut synonyms) = (None, Value::Null, Synonyms::default());
        for ((column, name), cell) in
            columns.iter().zip(&names).zip(cells).filter(|(_, cell)| !cell.is_empty())
        {
            match column {
                None => synonyms.note(name, read_value(&cell)),
                Some(Field::Key) => key = Some(read_value(&cell)),
                Some(Field::Value) => value = read_value(&cell),
                Some(field) => {
                    let holds = match field {
                        Field::Type | Field::F | Field::Error => Value::String(unescaped(&cell).to_owned()),
                        _ => read_value(&cell),
                    };
                    let wrong = |holds| c.misread_since(at, loader.wrong(field.name(), holds));
                    fields.set(*field, holds).map_err(wrong)?;
                }
            }
        }
        loader.set_value(&mut fields, (key, value), named, synonyms);
        loader.push(&fields, lines.line(c.text, at))?;
    }
    Ok(())
}

/// Parses the cells up to the end of the line or text. A quoted cell may contain anything, with quotes doubled.
fn row<'a>(c: &mut Cursor<'a>, separator: u8, is_padded: bool) -> Parse<Vec<Cow<'a, str>>> {
    let mut cells = Vec::new();
    loop {
        while is_padded && c.eat(b' ') {}
        cells.push(if c.eat(b'"') { quoted(c)? } else { plain(c, separator, is_padded) });
        if c.eat(separator) {
            continue;
        }
        c.eat(b'\r');
        if c.eat(b'\n') || c.rest().is_empty() {
            return Ok(cells);
        }
        return Err(c.misread("a separator or the end of the line after a cell in quotes"));
    }
}

fn plain<'a>(c: &mut Cursor<'a>, separator: u8, is_padded: bool) -> Cow<'a, str> {
    let rest = c.rest();
    let end = rest.iter().position(|&byte| byte == separator || byte == b'\n').unwrap_or(rest.len());
    c.at += end;
    let cell = rest[..end].strip_suffix(b"\r").filter(|_| rest.get(end) != Some(&separator));
    let cell = cell.unwrap_or(&rest[..end]);
    String::from_utf8_lossy(if is_padded { cell.trim_ascii_end() } else { cell })
}

/// Parses the rest of a quoted cell, after its opening quote.
fn quoted<'a>(c: &mut Cursor<'a>) -> Parse<Cow<'a, str>> {
    let mut text = Cow::Borrowed("");
    loop {
        let rest = c.rest();
        let Some(end) = rest.iter().position(|&byte| byte == b'"') else {
            c.at = c.text.len();
            return Err(c.misread("a quote at the end of the cell"));
        };
        text += String::from_utf8_lossy(&rest[..end]);
        c.at += end + 1;
        if !c.eat(b'"') {
            return Ok(text);
        }
        text += "\"";
    }
}

/// Removes the apostrophe that CSV export puts in front of text that a spreadsheet would run as a formula.
fn unescaped(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|text| looks_like_formula(text)).unwrap_or(cell)
}

fn read_value(cell: &str) -> Value {
    let c = &mut Cursor::new(cell.trim().as_bytes());
    match json::value(c, DEPTH_MAX) {
        Ok(value) if c.rest().is_empty() => value,
        // Null and booleans as Python, SQL, Clojure and spreadsheets spell them.
        _ if matches!(cell, "None" | "NULL" | "nil") => Value::Null,
        _ if matches!(cell, "True" | "TRUE" | "False" | "FALSE") => Value::Bool(cell.starts_with('T')),
        _ => Value::String(cell.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use crate::{FileFormat, read};

    fn ops(text: &str) -> Vec<String> {
        let parsed = read(text.as_bytes(), "h.csv").unwrap();
        assert_eq!(parsed.file_format(), FileFormat::Csv);
        parsed.history.iter().map(|op| op.to_op().to_string()).collect()
    }

    #[test]
    fn columns_go_by_their_names_and_cells_may_be_quoted() {
        let comma = "process,type,f,note,value,error\r\n0,invoke,write,\"a, \"\"b\"\"\nc\",\"[1,\"\"x\"\"]\",\r\n\
                     0,info,write,,\"[1,\"\"x\"\"]\",timed out\r\nnemesis,info,kill,,{},\r\n\r\n";
        assert_eq!(
            ops(comma),
            [
                "0\tinvoke\twrite\t[1,\"x\"]",
                "0\tinfo\twrite\t[1,\"x\"]\ttimed out",
                "nemesis\tinfo\tkill\t{}"
            ]
        );
        let semicolon = "f;type;process;key;value\nwrite;invoke;3;x;some text\nwrite;ok;3;x;some text";
        assert_eq!(
            ops(semicolon),
            ["invoke", "ok"].map(|kind| format!("3\t{kind}\twrite\t[\"x\",\"some text\"]"))
        );
    }

    /// Regression: an event whose value had the names of columns was taken for a header.
    #[test]
    fn an_event_is_no_header() {
        let event = r#"{"process":0,"type":"invoke","f":"write","value":["a","type","f","b"]}"#;
        for text in [event.to_owned(), format!("[ {event} ]")] {
            assert_eq!(read(text.as_bytes(), "h").unwrap().history.len(), 1, "{text}");
        }
        assert_eq!(ops("(row),process,type,f\n1,0,invoke,read").len(), 1);
    }

    #[test]
    fn a_malformed_row_is_reported_with_its_position() {
        let error =
            |rows: &str| read(format!("process,type,f\n{rows}").as_bytes(), "h.csv").unwrap_err().to_string();
        assert!(
            error("0,invoke,read\n0,okay,read").starts_with("h.csv:3:1: expected \"type\" to be invoke, ok")
        );
        assert!(error("0,invoke,read,7").starts_with("h.csv:2:1: expected a row of 3 cells"));
        assert!(error("0,invoke,\"read").contains("expected a quote at the end of the cell"));
    }
}
