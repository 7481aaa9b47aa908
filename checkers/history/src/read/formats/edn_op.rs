//! One event in EDN, as Jepsen and Knossos write it.

use std::borrow::Cow;

use serde_json::Value;

use crate::read::fields::{Field, Fields};
use crate::read::loader::Loader;
use crate::read::synonyms::Synonyms;
use crate::syntax::cursor::{Cursor, DEPTH_MAX};
use crate::syntax::edn;
use crate::syntax::error::Parse;

/// Steps over white space, comments and tags.
pub(crate) fn skip_to_form(c: &mut Cursor<'_>) -> Parse<()> {
    edn::skip_trivia(c, DEPTH_MAX)?;
    while edn::skip_tag(c) {
        edn::skip_trivia(c, DEPTH_MAX)?;
    }
    Ok(())
}

/// Reads the operation under the cursor.
pub(crate) fn op<'a>(c: &mut Cursor<'a>, loader: &mut Loader) -> Parse<Fields<'a>> {
    let at = c.at;
    skip_to_form(c)?;
    let mut fields = match c.peek() {
        Some(b'{') => map(c, loader)?,
        Some(b'[') => tuple(c, b']', loader)?,
        Some(b'(') => tuple(c, b')', loader)?,
        _ => return Err(c.misread("an operation: a map or [process type f value]")),
    };
    fields.at = at;
    Ok(fields)
}

fn map<'a>(c: &mut Cursor<'a>, loader: &mut Loader) -> Parse<Fields<'a>> {
    let mut fields = Fields::new(c.at);
    let (mut key, mut value) = (None, Value::Null);
    let (mut seen, mut synonyms) = (0u32, Synonyms::default());
    c.at += 1;
    loop {
        edn::skip_trivia(c, DEPTH_MAX)?;
        if c.eat(b'}') {
            break;
        }
        let start = c.at;
        let name = match c.peek() {
            Some(b':') => Cow::Borrowed(edn::keyword(c)?),
            _ => Cow::Owned(edn::value(c, DEPTH_MAX)?.as_str().unwrap_or_default().to_owned()),
        };
        let field = loader.field(&name);
        if let Some(bit) = field.map(Field::bit) {
            if seen & bit != 0 {
                return Err(c.misread_since(start, "each key once"));
            }
            seen |= bit;
        }
        edn::skip_trivia(c, DEPTH_MAX)?;
        let start = c.at;
        let found = edn::value(c, DEPTH_MAX)?;
        match field {
            None => synonyms.note(&name, found),
            Some(Field::Value) => value = found,
            Some(Field::Key) => key = Some(found),
            Some(field) => set(c, start, field, found, &mut fields, loader)?,
        }
    }
    loader.set_value(&mut fields, (key, value), seen, synonyms);
    Ok(fields)
}

/// Parses Knossos' short form of an event, `[process type f value]`. The value may be left out.
fn tuple<'a>(c: &mut Cursor<'a>, close: u8, loader: &mut Loader) -> Parse<Fields<'a>> {
    let mut fields = Fields::new(c.at);
    c.at += 1;
    for field in [Field::Process, Field::Type, Field::F] {
        edn::skip_trivia(c, DEPTH_MAX)?;
        let start = c.at;
        let found = edn::value(c, DEPTH_MAX)?;
        set(c, start, field, found, &mut fields, loader)?;
    }
    edn::skip_trivia(c, DEPTH_MAX)?;
    if c.eat(close) {
        return Ok(fields);
    }
    let value = edn::value(c, DEPTH_MAX)?;
    fields.value = loader.value(None, value);
    edn::skip_trivia(c, DEPTH_MAX)?;
    if c.eat(close) { Ok(fields) } else { Err(c.misread("the end of [process type f value]")) }
}

/// Sets a field to the value that begins at `start` and ends under the cursor.
pub(crate) fn set(
    c: &Cursor<'_>,
    start: usize,
    field: Field,
    value: Value,
    fields: &mut Fields<'_>,
    loader: &Loader,
) -> Parse<()> {
    fields.set(field, value).map_err(|holds| c.misread_since(start, loader.wrong(field.name(), holds)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{FileFormat, Op, Process, Type, read};

    #[test]
    fn all_ways_to_write_a_history() {
        let maps = "{:process 0, :type :invoke, :f :cas, :value [0 1]} {:type :fail :process 0 :f :cas \
            :error :timeout}";
        let nemesis = "{:process :nemesis :type :info :f :start}";
        let texts = [
            format!("{maps} {nemesis}"),
            format!("[{maps}\n{nemesis}]"),
            format!("; comment [\n({maps} {nemesis} #_ {{:bad 1}})\n; end"),
            format!("#jepsen.history.History [{maps} #jepsen.history.Op {nemesis}]"),
            "#jepsen.history.Op{:index 0 :time 0 :type :invoke :process 0 :f :cas :value [0 1]}\n\
             #jepsen.history.Op{:index 1 :time 1 :type :fail :process 0 :f :cas :value nil :error :timeout \
             :debug {:a 1}}\n\
             #jepsen.history.Op{:index 2 :time 2 :type :info :process :nemesis :f :start :value nil}"
                .into(),
        ];
        let cas = Op::new("cas");
        let mut fail = Op { index: 1, ..cas.clone().kind(Type::Fail).at(1) };
        fail.error = Some("timeout".into());
        let start = Op { index: 2, ..Op::new("start").process(Process::Nemesis).kind(Type::Info).at(2) };
        let ops = [cas.value(json!([0, 1])), fail, start];
        for text in texts {
            let parsed = read(text.as_bytes(), "h.edn").unwrap();
            assert_eq!(parsed.file_format(), FileFormat::Edn);
            assert!(parsed.history.iter().map(|op| op.to_op()).eq(ops.clone()), "{text}");
        }
    }

    #[test]
    fn tuples_and_keys() {
        let tuples = "[0 :invoke :write 3]\n[:nemesis :info :kill]\n(0 :ok :write 3)";
        for text in [tuples.to_owned(), format!("[{tuples}]")] {
            let history = read(text.as_bytes(), "h.edn").unwrap().history;
            let seen: Vec<String> = history.iter().map(|op| op.to_op().to_string()).collect();
            assert_eq!(seen, ["0\tinvoke\twrite\t3", "nemesis\tinfo\tkill\tnull", "0\tok\twrite\t3"]);
        }
        let kv = "{:process 9, :type :invoke, :f :append, :key \"0\", :value \"x 9\"}\n";
        let parsed = read(kv.as_bytes(), "kv.txt").unwrap();
        assert_eq!(parsed.file_format(), FileFormat::KvEdn);
        assert_eq!(parsed.history.get(0).value(), json!(["0", "x 9"]));
    }

    #[test]
    fn transactions_without_process_and_function_are_pairs_of_their_own() {
        let text = "{:type :invoke :value [[:append 1 2]]} {:type :ok :value [[:append 1 2]]}
                    {:type :invoke :value [[:r 1 nil]]} {:type :ok :value [[:r 1 [2]]]}";
        let history = read(text.as_bytes(), "h.edn").unwrap().history;
        let ops: Vec<_> = history.iter().map(|op| (op.process(), op.f())).collect();
        let pair = |id| [(Process::Client(id), "txn"); 2];
        assert_eq!(ops, [pair(0), pair(1)].concat());
    }
}
