//! A lock that expires, with fencing tokens, and the store that it guards (Kleppmann, *How to do distributed locking*,
//! 2016).

use super::{Call, Outcome, Refusal};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// How long a holder keeps the lock unless it releases it.
const LEASE_MS: u64 = 3_000;

/// A lock. Expiry uses the clocks of the nodes that receive the requests, which may differ. So two clients may hold the
/// lock at once, and only the fencing tokens keep the store safe.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Lock {
    /// The last token that was given out.
    token: i64,
    /// The highest token that has been used for a write.
    written: i64,
    /// When the lock expires; `None` if it has been released.
    held_until_ms: Option<u64>,
}

impl Lock {
    /// Whether the lock is held at this time. A holder that seems to have acquired it more than a lease later got it
    /// from a clock that was far ahead, and would else keep it until the other clocks have caught up.
    fn is_held(&self, at_ms: u64) -> bool {
        self.held_until_ms.is_some_and(|until| at_ms < until && until <= at_ms + 2 * LEASE_MS)
    }

    pub(super) fn change(&mut self, call: &Call) -> Outcome {
        let token = || call.value.as_i64().ok_or_else(|| call.misfit("a token"));
        match call.f.as_str() {
            "acquire" if self.is_held(call.at_ms) => {
                return Err(Refusal::State("another client holds the lock".into()));
            }
            "acquire" => {
                self.token += 1;
                self.held_until_ms = Some(call.at_ms + LEASE_MS);
                return Ok(json!(self.token));
            }
            "release" => {
                if token()? == self.token {
                    self.held_until_ms = None;
                }
            }
            "write" => {
                let token = token()?;
                if token < self.written {
                    return Err(Refusal::State(format!("token {} has written", self.written)));
                }
                self.written = token;
            }
            _ => return Err(call.unknown()),
        }
        Ok(call.value.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::call;
    use super::*;
    use serde_json::Value;

    #[test]
    fn a_holder_that_slept_too_long_cannot_write() {
        let mut lock = Lock::default();
        let mut at = |at_ms, f, value| lock.change(&Call { at_ms, ..call("lock", f, value) });
        assert_eq!(at(0, "acquire", Value::Null), Ok(json!(1)));
        assert!(at(LEASE_MS - 1, "acquire", Value::Null).is_err());
        assert_eq!(at(LEASE_MS, "acquire", Value::Null), Ok(json!(2)));
        assert!(at(LEASE_MS, "write", json!(1)).is_ok(), "the new holder has not written yet");
        assert!(at(LEASE_MS, "write", json!(2)).is_ok());
        assert_eq!(at(LEASE_MS, "write", json!(1)), Err(Refusal::State("token 2 has written".into())));
        at(LEASE_MS, "release", json!(1)).unwrap();
        assert!(at(LEASE_MS, "acquire", Value::Null).is_err(), "released by somebody who does not hold it");
        at(LEASE_MS, "release", json!(2)).unwrap();
        assert_eq!(at(LEASE_MS, "acquire", Value::Null), Ok(json!(3)));
    }

    #[test]
    fn a_clock_that_was_far_ahead_does_not_block_the_lock() {
        let mut lock = Lock::default();
        let mut acquire = |at_ms| lock.change(&Call { at_ms, ..call("lock", "acquire", Value::Null) });
        assert_eq!(acquire(3_600_000), Ok(json!(1)));
        assert!(acquire(3_600_000 - LEASE_MS).is_err(), "clocks may differ by a lease");
        assert_eq!(acquire(1_000), Ok(json!(2)));
        assert!(acquire(1_001).is_err());
    }
}
