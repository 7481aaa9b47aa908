//! Transactions on integers, stored as numbers. Their JSON text is made only if something asks for it.

use std::sync::OnceLock;

use crate::syntax::json::write_integer;

/// The number of transactions whose texts are made together.
const CHUNK: usize = 256;

/// Any part of a transaction's text that has no digit is also a part of this text.
const SAMPLE: &[u8] = br#"[["r",0,null],["r",0,null],["w",0,0],["r",0,null]] [["w",0,0],["w",0,0]]"#;

/// A read or a write of a register whose key and value are small natural numbers.
#[derive(Clone, Copy, Debug)]
pub struct Step {
    /// Twice the key, plus 1 for a write.
    head: u32,
    value: u32,
}

const NULL: u32 = u32::MAX;

impl Step {
    /// `None` if a number is too large. Only a read may lack a value.
    #[inline]
    pub(crate) fn new(writes: bool, key: u64, value: Option<u64>) -> Option<Step> {
        let head = u32::try_from(key).ok()?.checked_mul(2)? | u32::from(writes);
        let value = value.map_or(Some(NULL), |value| u32::try_from(value).ok().filter(|&it| it != NULL))?;
        Some(Step { head, value })
    }

    #[inline]
    pub fn writes(self) -> bool {
        self.head & 1 == 1
    }

    #[inline]
    pub fn key(self) -> i64 {
        (self.head >> 1).into()
    }

    /// The value that was written or read; `None` for a read of null.
    #[inline]
    pub fn value(self) -> Option<i64> {
        (self.value != NULL).then_some(self.value.into())
    }
}

/// Appends the steps as JSON, without brackets around them. The reads are null unless the transaction `is_complete`.
pub(crate) fn write_steps(steps: &[Step], is_complete: bool, out: &mut Vec<u8>) {
    for (at, step) in steps.iter().enumerate() {
        out.extend_from_slice(if at == 0 { b"" } else { b"," });
        out.extend_from_slice(if step.writes() { b"[\"w\"," } else { b"[\"r\"," });
        write_integer(out, step.key());
        out.push(b',');
        write_integer(out, step.value().filter(|_| is_complete || step.writes()));
        out.push(b']');
    }
}

/// A list of transactions. Each has two values: number `2 * n` as it was invoked, and `2 * n + 1` as it completed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactions {
    steps: Vec<Step>,
    /// For each transaction, the end of its steps.
    ends: Vec<usize>,
    texts: Vec<OnceLock<Chunk>>,
}

/// The texts of the values of [`CHUNK`] transactions.
#[derive(Clone, Debug)]
struct Chunk {
    bytes: Vec<u8>,
    /// The start of each text, and the end of the last.
    bounds: Vec<usize>,
}

impl Transactions {
    /// Appends a transaction, and returns the number of its first value.
    pub(crate) fn push(&mut self, steps: &[Step]) -> usize {
        let txn = self.ends.len();
        self.steps.extend_from_slice(steps);
        self.ends.push(self.steps.len());
        self.texts.truncate(txn / CHUNK);
        self.texts.push(OnceLock::new());
        2 * txn
    }

    fn range(&self, txn: usize) -> std::ops::Range<usize> {
        txn.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[txn]
    }

    /// The steps, if this is the value of a completion.
    #[inline]
    pub(crate) fn completed(&self, value: usize) -> Option<&[Step]> {
        (value % 2 == 1).then(|| &self.steps[self.range(value / 2)])
    }

    /// Turns the reads of null in a value into reads of 0, for the keys that `has_zero` accepts.
    pub(crate) fn read_zeros(&mut self, value: usize, has_zero: impl Fn(i64) -> bool) {
        let range = self.range(value / 2);
        let zeros = self.steps[range].iter_mut().filter(|step| step.value == NULL && has_zero(step.key()));
        zeros.for_each(|step| step.value = 0);
        self.texts[value / 2 / CHUNK].take();
    }

    /// The JSON text of a value.
    #[inline(never)]
    pub(crate) fn text(&self, value: usize) -> &[u8] {
        let (chunk, at) = (value / (2 * CHUNK), value % (2 * CHUNK));
        let texts = self.texts[chunk].get_or_init(|| {
            let (mut bytes, mut bounds) = (Vec::new(), vec![0]);
            for value in 2 * chunk * CHUNK..2 * self.ends.len().min((chunk + 1) * CHUNK) {
                bytes.push(b'[');
                write_steps(&self.steps[self.range(value / 2)], value % 2 == 1, &mut bytes);
                bytes.push(b']');
                bounds.push(bytes.len());
            }
            bytes.shrink_to_fit();
            Chunk { bytes, bounds }
        });
        &texts.bytes[texts.bounds[at]..texts.bounds[at + 1]]
    }

    /// Whether these bytes may be in the text of some value.
    pub(crate) fn may_contain(&self, bytes: &[u8]) -> bool {
        let may_occur =
            || bytes.iter().any(u8::is_ascii_digit) || memchr::memmem::find(SAMPLE, bytes).is_some();
        !self.ends.is_empty() && may_occur()
    }

    /// The memory of the numbers, and of the texts that were made so far.
    pub(crate) fn memory_bytes(&self) -> usize {
        let texts = self.texts.iter().filter_map(OnceLock::get);
        let text_bytes: usize = texts.map(|texts| texts.bytes.len() + size_of_val(&*texts.bounds)).sum();
        size_of_val(&*self.steps) + size_of_val(&*self.ends) + text_bytes
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use squall_testkit::Random;

    use crate::{History, read};

    #[test]
    fn transactions_have_the_same_values_whether_or_not_their_numbers_fit() {
        let mut rng = Random::of(1);
        let (mut text, mut expected) = (String::new(), Vec::new());
        let rare =
            [-1, 0, 99_999_999, 100_000_000, (1 << 31) - 1, 1 << 31, (1 << 32) - 2, (1 << 32) - 1, 1 << 32];
        for _ in 0..3 * super::CHUNK {
            let (mut asked, mut told) = (Vec::new(), Vec::new());
            for _ in 0..1 + rng.below(4) {
                let f = ["r", "w"][rng.below(2)];
                let [key, value]: [i64; 2] = [(); 2].map(|()| {
                    if rng.below(5) == 0 { rare[rng.below(rare.len())] } else { rng.below(9) as i64 }
                });
                // A 0 is written to the even keys only, so it is the initial value of the odd ones.
                let value = if f == "w" && value == 0 && key % 2 != 0 { 1 } else { value };
                text += &format!("{f} {key} {value}\n");
                asked.push(json!([f, key, (f == "w").then_some(value)]));
                told.push(json!([f, key, (value != 0 || key % 2 == 0).then_some(value)]));
            }
            text += "---\n";
            expected.extend([Value::from(asked), told.into()]);
        }
        rare.into_iter()
            .chain(0..9)
            .filter(|key| key % 2 == 0)
            .for_each(|key| text += &format!("w {key} 0\n"));
        let (history, mut copy) = (read(text.as_bytes(), "h").unwrap().history, History::new());
        for (event, value) in history.iter().zip(&expected) {
            copy.push_event(event);
            assert_eq!([&event.value(), &copy.get(event.index()).value()], [value, value]);
            let steps = event.steps().map(|steps| {
                Value::from_iter(
                    steps.iter().map(|it| json!([if it.writes() { "w" } else { "r" }, it.key(), it.value()])),
                )
            });
            assert!(steps.is_none_or(|steps| steps == *value));
        }
        let as_numbers = history.iter().filter(|event| event.steps().is_some()).count();
        assert!((super::CHUNK..expected.len() / 2).contains(&as_numbers), "{as_numbers}");
    }

    #[test]
    fn may_contain_accepts_every_substring_of_a_stored_value() {
        let steps = ["r 1 0\n", "r 2 3\n", "w 4 5\n"];
        let text =
            String::from_iter(steps.iter().flat_map(|one| steps.map(|other| format!("{one}{other}---\n"))));
        let history = read(text.as_bytes(), "h").unwrap().history;
        for text in history.iter().map(|event| event.value().to_string()) {
            let mut parts = (0..text.len()).flat_map(|start| (start..=text.len()).map(move |end| start..end));
            assert!(parts.all(|part| history.may_contain(&text[part])), "{text}");
        }
        assert!(!history.may_contain("append") && !history.may_contain("\"\""));
    }
}
