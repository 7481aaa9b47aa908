//! An event as a JSON object, and arrays and sequences of them.

use serde_json::Value;

use crate::read::fields::{Field, Fields};
use crate::read::loader::Loader;
use crate::read::shape::Shapes;
use crate::read::synonyms::Synonyms;
use crate::syntax::cursor::{Cursor, DEPTH_MAX};
use crate::syntax::error::{LineCounter, Parse};
use crate::syntax::json;
use crate::syntax::plain::Language;

/// Reads the object under the cursor.
pub(crate) fn op<'a>(c: &mut Cursor<'a>, loader: &mut Loader) -> Parse<Fields<'a>> {
    let mut fields = Fields::new(c.at);
    let (mut seen, mut key, mut synonyms) = (0u32, None, Synonyms::default());
    c.expect(b'{', "an operation: a JSON object")?;
    c.skip_space();
    if c.eat(b'}') {
        return Ok(fields);
    }
    loop {
        let start = c.at;
        let name = json::string(c, "a key in quotes")?;
        let field = loader.field(&name);
        if let Some(bit) = field.map(Field::bit) {
            if seen & bit != 0 {
                return Err(c.misread_since(start, "each key once"));
            }
            seen |= bit;
        }
        c.skip_space();
        c.expect(b':', "\":\"")?;
        c.skip_space();
        match field {
            Some(Field::Value) => fields.value = loader.history.arena.read_json(c)?,
            Some(Field::Key) => key = Some(json::value(c, DEPTH_MAX)?),
            Some(field) => other(c, field, &mut fields, loader)?,
            None => synonyms.note(&name, json::value(c, DEPTH_MAX)?),
        }
        c.skip_space();
        if !c.eat(b',') {
            c.expect(b'}', "\",\" or \"}\"")?;
            if key.as_ref().is_some_and(|key| !key.is_null()) || !synonyms.is_empty() {
                let value = loader.history.arena.raw(fields.value).to_value();
                loader.set_value(&mut fields, (key, value), seen, synonyms);
            }
            return Ok(fields);
        }
        c.skip_space();
    }
}

/// Parses a field other than `value` and `key`.
fn other(c: &mut Cursor<'_>, field: Field, fields: &mut Fields<'_>, loader: &Loader) -> Parse<()> {
    let start = c.at;
    let value = json::value(c, DEPTH_MAX)?;
    fields.set(field, value).map_err(|holds| c.misread_since(start, loader.wrong(field.name(), holds)))
}

/// Whether the first object in a text spans several lines, as when `jq` prints it.
pub(crate) fn spans_lines(text: &[u8]) -> bool {
    let mut c = Cursor::new(text.trim_ascii_start());
    json::value(&mut c, DEPTH_MAX).is_ok() && c.text[..c.at].contains(&b'\n')
        || c.text.starts_with(b"{\n")
        || c.text.starts_with(b"{\r\n")
}

/// Reads objects that follow each other to the end of the text.
pub(crate) fn sequence(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    let mut lines = LineCounter::new();
    c.skip_space();
    if json::value(&mut c.clone(), DEPTH_MAX)?["history"].is_object() {
        header(c, loader)?;
    }
    loop {
        c.skip_space();
        if c.rest().is_empty() {
            return Ok(());
        }
        loader.begin_event();
        let fields = op(c, loader)?;
        loader.push(&fields, lines.line(c.text, fields.at))?;
    }
}

/// Reads a JSON array of events, which is either the whole text or the `history` entry of an object.
pub(crate) fn array(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    c.skip_space();
    if !c.eat(b'{') {
        events(c, loader)?;
    } else {
        loop {
            c.skip_space();
            let name = json::string(c, "a key in quotes")?;
            c.skip_space();
            c.expect(b':', "\":\"")?;
            match &*name {
                "history" => events(c, loader)?,
                _ => drop(json::value(c, DEPTH_MAX)?),
            }
            c.skip_space();
            if !c.eat(b',') {
                c.expect(b'}', "\",\" or \"}\"")?;
                break;
            }
        }
    }
    c.skip_space();
    if c.rest().is_empty() { Ok(()) } else { Err(c.misread("the end of the file after the history")) }
}

fn events(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    c.skip_space();
    c.expect(b'[', "a JSON array of operations")?;
    c.skip_space();
    let (mut lines, mut shapes) = (LineCounter::new(), Shapes::new(Language::Json));
    if !c.eat(b']') {
        loop {
            c.skip_space();
            let fields = shapes.read(c, loader, op)?;
            loader.push(&fields, lines.line(c.text, fields.at))?;
            c.skip_space();
            if !c.eat(b',') {
                c.expect(b']', "\",\" or \"]\"")?;
                break;
            }
        }
    }
    Ok(())
}

/// Reads the object that describes the whole history.
pub(crate) fn header(c: &mut Cursor<'_>, loader: &mut Loader) -> Parse<()> {
    let start = c.at;
    let header = json::value(c, DEPTH_MAX)?;
    let wrong = || {
        c.misread_since(
            start,
            "{\"history\":{\"real_time\":BOOLEAN,\"object\":STRING,\"keyed\":BOOLEAN,\
             \"initial\":VALUE,\"run\":{\"workload\":STRING}}}",
        )
    };
    for (key, value) in header["history"].as_object().ok_or_else(wrong)? {
        match (key.as_str(), value) {
            ("real_time", Value::Bool(known)) => loader.history.set_real_time(*known),
            ("keyed", Value::Bool(keyed)) => loader.history.set_keyed(*keyed),
            ("excerpt", Value::Bool(is_excerpt)) => loader.history.about.is_excerpt = *is_excerpt,
            ("final_reads_ns", time) if time.is_u64() => loader.history.about.final_reads_ns = time.as_u64(),
            ("object", Value::String(object)) => loader.history.set_object(object.as_str()),
            ("initial", initial) => loader.history.set_initial(initial.clone()),
            ("run", run) => {
                loader.history.about.origin = serde_json::from_value(run.clone()).map_err(|_| wrong())?;
            }
            _ => return Err(wrong()),
        }
    }
    Ok(())
}
