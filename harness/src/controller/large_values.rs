//! `--value-size`: the store gets a long text in place of each number that a workload writes. The history keeps the
//! numbers, so it stays small, and the checkers need not know.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use anyhow::{Result, ensure};
use async_trait::async_trait;
use rand::SeedableRng as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand_chacha::ChaCha8Rng;
use squall_checkers::history::text::{list, shortened};
use squall_checkers::{Op, Value};
use squall_workloads::client::Loading;
use squall_workloads::{Client, Completion, Node};

use crate::exit::BadArgument;

/// The op sets that store each value on its own. One read of a set or a list would return all values.
const OP_SETS: [&str; 7] =
    ["register", "register-delete", "register-session", "txn-register", "queue", "queue-fifo", "log"];

/// The sizes of values. The smallest has room for a number and a key.
const SIZES: std::ops::RangeInclusive<u64> = 64..=16 << 20;

/// The number of different fillers. With few, a store could compress its files to nothing.
const FILLERS: usize = 1 << 20;

/// The length at which an error is cut, since it may quote a value.
const ERROR_CHARS: usize = 500;

/// Whether the values of an op set can be large.
pub(crate) fn suits(op_set: &str) -> bool {
    OP_SETS.contains(&op_set)
}

/// Checks `--value-size` for a workload with this op set.
pub(crate) fn check(size: u64, op_set: &str) -> Result<()> {
    if size == 0 {
        return Ok(());
    }
    ensure!(SIZES.contains(&size), BadArgument("--value-size must be from 64B to 16MiB, or 0".to_owned()));
    ensure!(
        suits(op_set),
        BadArgument(format!("--value-size needs a workload with one of the op sets {}", list(OP_SETS)))
    );
    Ok(())
}

/// Translates between numbers and texts. A text is `n7k3x` and a filler, for the number 7 in the key 3. It has only
/// letters and digits, so it needs no escaping.
struct Texts {
    size: usize,
    /// Each filler is a part of this.
    letters: String,
}

impl Texts {
    fn new(size: usize) -> Texts {
        let letters = Alphanumeric.sample_string(&mut ChaCha8Rng::seed_from_u64(0), size + FILLERS);
        Texts { size, letters }
    }

    fn text(&self, number: u64, key: u64) -> String {
        let mut text = format!("n{number}k{key}x");
        let mut hasher = DefaultHasher::new();
        text.hash(&mut hasher);
        let start = hasher.finish() as usize % FILLERS;
        text += &self.letters[start..start + self.size - text.len()];
        text
    }

    /// The number of a text that is intact.
    fn number(&self, text: &str) -> Option<u64> {
        let (number, rest) = text.strip_prefix('n')?.split_once('k')?;
        let number = number.parse().ok()?;
        let key = rest.split_once('x')?.0.parse().ok()?;
        (self.text(number, key) == text).then_some(number)
    }

    /// The operation with a text in place of each number that it writes or expects.
    fn enlarge(&self, op: &Op) -> Op {
        let mut op = op.clone();
        match (&*op.f, &mut op.value) {
            ("enqueue", element) => self.replace(element, &Value::Null),
            ("write" | "cas", Value::Array(pair)) => self.replace_keyed(pair),
            ("txn" | "send", Value::Array(steps)) => {
                for step in steps.iter_mut().filter_map(Value::as_array_mut) {
                    self.replace_keyed(step);
                }
            }
            _ => {}
        }
        op
    }

    /// Replaces the numbers in the last of these items. The one before it is their key.
    fn replace_keyed(&self, items: &mut [Value]) {
        if let [.., key, value] = items {
            self.replace(value, key);
        }
    }

    fn replace(&self, value: &mut Value, key: &Value) {
        if let Value::Array(values) = value {
            values.iter_mut().for_each(|value| self.replace(value, key));
        } else if let Some(number) = value.as_u64() {
            *value = self.text(number, key.as_u64().unwrap_or_default()).into();
        }
    }

    /// Replaces each text in a result by its number. A damaged one becomes a short value that nobody has written.
    fn restore(&self, result: &mut Value) {
        match result {
            Value::Array(items) => items.iter_mut().for_each(|item| self.restore(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.restore(field)),
            Value::String(text) => match self.number(text) {
                Some(number) => *result = number.into(),
                None if text.len() as u64 >= *SIZES.start() => {
                    *text = format!("a damaged value of {} bytes: {}", text.len(), shortened(text, 20));
                }
                None => {}
            },
            _ => {}
        }
    }
}

/// A client that gives the store large values.
pub(crate) struct LargeValues {
    client: Box<dyn Client>,
    texts: Arc<Texts>,
}

impl LargeValues {
    pub(crate) fn new(client: Box<dyn Client>, size: usize) -> LargeValues {
        LargeValues { client, texts: Arc::new(Texts::new(size)) }
    }
}

#[async_trait]
impl Client for LargeValues {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let client = self.client.open(node).await?;
        Ok(Box::new(LargeValues { client, texts: self.texts.clone() }))
    }

    async fn setup(&mut self) -> Result<()> {
        self.client.setup().await
    }

    async fn ready(&mut self) -> Result<()> {
        self.client.ready().await
    }

    fn loading(&self) -> Option<Loading> {
        self.client.loading()
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let invoked = self.client.invoke(&self.texts.enlarge(op)).await;
        let mut completion = invoked.map_err(shorten)?;
        if let Some(result) = &mut completion.value {
            self.texts.restore(result);
        }
        completion.error = completion.error.map(|error| shortened(&error, ERROR_CHARS));
        Ok(completion)
    }

    async fn move_to(&mut self, node: &Node) -> Result<()> {
        self.client.move_to(node).await
    }

    fn lost_node(&self) -> bool {
        self.client.lost_node()
    }

    async fn clean_up(&mut self) -> Result<bool> {
        self.client.clean_up().await
    }

    async fn close(&mut self) {
        self.client.close().await;
    }
}

/// A short error stays as it is, since its type may matter.
fn shorten(error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    if text.len() > ERROR_CHARS { anyhow::Error::msg(shortened(&text, ERROR_CHARS)) } else { error }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_values_become_large_and_they_come_back() {
        let texts = Texts::new(100);
        let text = |number, key| texts.text(number, key);
        for (f, small, large) in [
            ("read", json!([3, null]), json!([3, null])),
            ("write", json!([3, 7]), json!([3, text(7, 3)])),
            ("cas", json!([3, [null, 7]]), json!([3, [null, text(7, 3)]])),
            ("cas", json!([3, [7, 8]]), json!([3, [text(7, 3), text(8, 3)]])),
            ("txn", json!([["r", 1, null], ["w", 2, 5]]), json!([["r", 1, null], ["w", 2, text(5, 2)]])),
            ("send", json!([["send", 2, 5]]), json!([["send", 2, text(5, 2)]])),
            ("assign", json!([1, 2]), json!([1, 2])),
            ("enqueue", json!(u64::MAX), json!(text(u64::MAX, 0))),
        ] {
            let mut value = texts.enlarge(&Op::new(f).value(small.clone())).value;
            assert_eq!(value, large, "{f}");
            texts.restore(&mut value);
            assert_eq!(value, small, "{f}");
        }
        assert_eq!(text(7, 3).len(), 100);
    }

    #[test]
    fn a_value_that_is_cut_changed_or_mixed_with_another_is_damaged() {
        let texts = Texts::new(100);
        let (text, other) = (texts.text(7, 3), texts.text(8, 3));
        let start = &text[..90];
        for damaged in
            [start.to_owned(), format!("{start}-{}", &text[91..]), format!("{start}{}", &other[90..])]
        {
            let mut result = json!({"3": [[0, damaged]]});
            texts.restore(&mut result);
            assert!(result["3"][0][1].as_str().unwrap().starts_with("a damaged value of "), "{result}");
        }
    }
}
