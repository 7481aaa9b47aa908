//! Reads the facts that older runs and hunts hold only as text: the parts of sentences, and the note of a cut-off.

use squall_history::sentence::{Fragment, Mark, Meaning};
use squall_history::{Sentence, Value};

use crate::RunConfig;

impl RunConfig {
    /// Earlier versions recorded a cut-off only as one of these notes. The texts are part of their file format.
    pub(crate) fn has_cut_off_note(&self) -> bool {
        const STARTS: [&str; 2] = ["The run was interrupted", "The run was cut short"];
        self.notes.iter().any(|note| STARTS.iter().any(|start| note.starts_with(start)))
    }
}

/// Parses a plain-text sentence into its parts, for verdicts from earlier versions and from other crates' checkers.
///
/// Frozen: it matches the wording of verdicts that are already stored, and must not follow changes to the checkers.
pub(crate) fn parse_sentence(text: &str) -> Sentence {
    let (what, how) = halves(text);
    let mark = if what.ends_with("is not linearizable") { Mark::Finding } else { Mark::Detail };
    let colon = &text[what.len()..text.len() - how.len()];
    let colon = Fragment::new(colon, (!how.is_empty()).then_some(Meaning::Mark(mark)));
    let keys = text.split("key ").skip(1).filter_map(leading_value).map(Meaning::Key);
    let unplaced = keys.chain(is_operation(text).then_some(Meaning::Mark(Mark::Operation)));
    let parts = processes(what).into_iter().chain([colon]).chain(processes(how));
    parts.chain(unplaced.map(|meaning| Fragment::new("", Some(meaning)))).collect()
}

/// Splits the sentence of an anomaly into what happened and how it was observed. The second half may be empty.
///
/// Sentences read `what: how`, or `key 7: what: how`.
fn halves(sentence: &str) -> (&str, &str) {
    let first = colon(sentence, 0);
    let key = first.filter(|&at| sentence.starts_with("key ") && !sentence[..at].contains(" is "));
    let at = key.and_then(|at| colon(sentence, at + 1)).or(first);
    at.map_or((sentence, ""), |at| (&sentence[..at], &sentence[at + 2..]))
}

/// The position of the first `: ` outside quotes, starting at `from`.
fn colon(sentence: &str, from: usize) -> Option<usize> {
    let mut quoted = false;
    let mut before = ' ';
    for (at, c) in sentence[from..].char_indices() {
        quoted ^= c == '"' && before != '\\';
        if !quoted && sentence[from + at..].starts_with(": ") {
            return Some(from + at);
        }
        before = c;
    }
    None
}

/// Divides a text at each `process 7` and `process 7's transaction` outside of quoted values.
fn processes(text: &str) -> Vec<Fragment> {
    let mut parts = Vec::new();
    let mut words = 0;
    let mut at = 0;
    while let Some(found) = text[at..].find(['"', 'p', 'P']) {
        let (before, from) = text.split_at(at + found);
        if from.starts_with('"') {
            at = before.len() + quoted(from);
            continue;
        }
        at = before.len() + 1;
        if before.ends_with(|c: char| c.is_alphanumeric() || c == '-') {
            continue;
        }
        let Some(number) = from[1..].strip_prefix("rocess ") else { continue };
        let rest = number.trim_start_matches(|c: char| c.is_ascii_digit());
        let Ok(id) = number[..number.len() - rest.len()].parse() else { continue };
        let rest = rest.strip_prefix("'s ").map_or(rest, |noun| noun.trim_start_matches(|c| c != ' '));
        at = text.len() - rest.len();
        parts.push(Fragment::new(&before[words..], None));
        parts.push(Fragment::new(&text[before.len()..at], Some(Meaning::Process(id))));
        words = at;
    }
    parts.push(Fragment::new(&text[words..], None));
    parts
}

/// The length of the JSON string at the start of `text`. A truncated string ends at its `…`.
fn quoted(text: &str) -> usize {
    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' | '…' => return at + c.len_utf8(),
            _ => {}
        }
    }
    text.len()
}

/// The JSON value or the bare word at the start of a text.
fn leading_value(text: &str) -> Option<Value> {
    match text.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_').next()? {
        "" => serde_json::Deserializer::from_str(text).into_iter().next()?.ok(),
        word => Some(word.parse().unwrap_or_else(|_| word.into())),
    }
}

/// Whether a proof step only restates an operation: `1.000 s: invoke …` or `… by process 1 from …`.
fn is_operation(step: &str) -> bool {
    let event = step.split_once(" s: ").filter(|(time, _)| time.parse::<f64>().is_ok());
    let kinds = ["invoke ", "ok ", "fail ", "info "];
    let is_event = event.is_some_and(|(_, event)| kinds.iter().any(|kind| event.starts_with(kind)));
    let is_call = step.split_once(" by process ").is_some_and(|(_, rest)| rest.contains(" from "));
    is_event || is_call
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn config() -> RunConfig {
        let nodes = ["n1", "n2", "n3"].map(String::from).into();
        RunConfig { nodes, concurrency: 3, ..RunConfig::default() }
    }

    fn with_nodes(text: &str, config: &RunConfig) -> String {
        parse_sentence(text).with_nodes(|process| config.node_of(process)).as_str().to_owned()
    }

    #[test]
    fn each_process_is_named_with_its_node() {
        let cases = [
            ("read by process 1 at 1.500 s returned 12", "read by process 1 on n2 at 1.500 s returned 12"),
            ("process 3's transaction of 1.5 s read 2", "process 3's transaction on n1 of 1.5 s read 2"),
            ("Process 5", "Process 5 on n3"),
            // Text inside a quoted key or value does not name a process, even if the value is truncated.
            (r#"key "process 1": process 2"#, r#"key "process 1": process 2 on n3"#),
            (r#"read "a \" process 1 b" by process 0"#, r#"read "a \" process 1 b" by process 0 on n1"#),
            (r#"read "process 1 and… by process 0"#, r#"read "process 1 and… by process 0 on n1"#),
            ("subprocess 1, processes 1, process x, process 99999999999", ""),
        ];
        for (text, expected) in cases {
            let expected = if expected.is_empty() { text } else { expected };
            assert_eq!(with_nodes(text, &config()), expected);
        }
        assert_eq!(with_nodes("process 1", &RunConfig::default()), "process 1");
    }

    #[test]
    fn a_sentence_is_what_happened_and_how_it_was_seen() {
        let cases = [
            ("7 is lost: process 0 added it", ("7 is lost", "process 0 added it")),
            ("key \"a: b\" is not linearizable: it is so", ("key \"a: b\" is not linearizable", "it is so")),
            ("key 4: 7 is lost: process 0 added it", ("key 4: 7 is lost", "process 0 added it")),
            ("key 4: it was read", ("key 4", "it was read")),
            ("nothing more", ("nothing more", "")),
        ];
        for (sentence, expected) in cases {
            assert_eq!(halves(sentence), expected);
        }
    }

    #[test]
    fn a_page_begins_with_what_happened() {
        let stale = "key 4 is not linearizable: process 7 read the old value 12";
        assert_eq!(
            parse_sentence(stale).headline(),
            ("process 7 read the old value 12", "key 4 is not linearizable")
        );
        assert_eq!(
            parse_sentence("7 is lost: process 0 added it").headline(),
            ("7 is lost", "process 0 added it")
        );
        assert_eq!(parse_sentence("key 4: 7 is lost: é").headline(), ("key 4: 7 is lost", "é"));
        assert_eq!(parse_sentence("nothing more: ").headline(), ("nothing more: ", ""));
    }

    #[test]
    fn keys_and_operations_are_recovered() {
        let sentence = parse_sentence(r#"one read key 10; the other key "a b", key x and key [1,2]."#);
        let names = |key| sentence.has(&Meaning::Key(key));
        assert_eq!([json!(10), json!("a b"), json!("x"), json!([1, 2])].map(names), [true; 4]);
        assert!(!names(json!(1)));
        let steps = [
            "1.000 s: ok add 7 by process 0",
            "read -> 1 by process 2 from 1.000 s to 2.000 s.",
            "No order fits.",
        ];
        assert_eq!(
            steps.map(|step| parse_sentence(step).has(&Meaning::Mark(Mark::Operation))),
            [true, true, false]
        );
    }
}
