//! A queue that delivers each element at least once, as RabbitMQ and SQS do.
//!
//! A consumer takes an element with `dequeue`, and sends `ack` once it has the element. An unacknowledged element is
//! redelivered after a time-out, or when no other element is waiting. So a lost response causes a duplicate delivery,
//! but never a lost element.
//!
//! After its second delivery an element is a *dead letter*: it is set aside so that it blocks no other element, and is
//! delivered again only when the queue is otherwise empty. `purge` deletes the dead letters.

use super::{Call, Outcome};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::VecDeque;

/// Time that a consumer has for its acknowledgement.
const ACK_WITHIN_MS: u64 = 300;

/// The elements that await delivery, and those that were delivered but not acknowledged, each oldest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Deliveries {
    waiting: VecDeque<Value>,
    /// The unacknowledged elements, each with the time of its delivery.
    delivered: VecDeque<(Value, u64)>,
    dead: VecDeque<Value>,
}

impl Deliveries {
    pub(super) fn change(&mut self, call: &Call) -> Outcome {
        match call.f.as_str() {
            "enqueue" => self.waiting.push_back(call.value.clone()),
            "dequeue" => {
                let is_overdue =
                    self.delivered.front().is_some_and(|(_, at_ms)| call.at_ms > at_ms + ACK_WITHIN_MS);
                if !is_overdue && let Some(element) = self.waiting.pop_front() {
                    self.delivered.push_back((element.clone(), call.at_ms));
                    return Ok(element);
                }
                let again =
                    self.delivered.pop_front().map(|(element, _)| element).or_else(|| self.dead.pop_front());
                self.dead.extend(again.clone());
                return Ok(again.unwrap_or_default());
            }
            "ack" => {
                if let Some(at) = self.delivered.iter().position(|(element, _)| *element == call.value) {
                    self.delivered.remove(at);
                } else if let Some(at) = self.dead.iter().position(|element| *element == call.value) {
                    self.dead.remove(at);
                }
            }
            "purge" => self.dead.clear(),
            _ => return Err(call.unknown()),
        }
        Ok(call.value.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::call;
    use super::*;
    use serde_json::json;

    #[test]
    fn an_element_comes_again_until_it_is_acknowledged() {
        let mut queue = Deliveries::default();
        let mut run = |f, value| queue.change(&call("queue", f, value)).unwrap();
        run("enqueue", json!(1));
        run("enqueue", json!(2));
        assert_eq!([run("dequeue", Value::Null), run("dequeue", Value::Null)], [1, 2]);
        run("ack", json!(2));
        assert_eq!(run("dequeue", Value::Null), json!(1), "nobody acknowledged it");
        run("enqueue", json!(3));
        let next: Vec<Value> = (0..3).map(|_| run("dequeue", Value::Null)).collect();
        assert_eq!(next, [3, 3, 1], "the dead letter comes last");
        run("ack", json!(3));
        run("ack", json!(1));
        assert_eq!(run("dequeue", Value::Null), Value::Null);
    }
}
