//! Node names as roles: in a phase with `leader = "n1"`, n1 means whichever node is leader when the phase begins.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use crate::nemesis::Scene;
use crate::nodes::expanded;

/// The operation that asks [`Chaos`](crate::Chaos) for the name of the current leader. Its value is the node name that
/// the schedule uses as an alias for the leader.
pub(crate) const FIND_LEADER: &str = "find-leader";

/// Longest wait for an election to end.
const ELECTION_MAX: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);

/// Waits until there is exactly one leader and returns it. After the time-out, returns any of several, or `None`.
pub(crate) async fn find_leader(on: &Scene<'_>) -> Option<String> {
    let deadline = Instant::now() + ELECTION_MAX;
    loop {
        let mut leaders = on.primaries().await;
        if leaders.len() == 1 || Instant::now() > deadline {
            return leaders.pop();
        }
        sleep(POLL).await;
    }
}

/// A swap of two node names. Applying it twice restores the original.
pub(crate) struct Exchange(pub(crate) String, pub(crate) String);

impl Exchange {
    /// Swaps the two names in `text`.
    pub(crate) fn text(&self, text: &str) -> String {
        // Expand ranges such as `n1..n5` first, because a range may include either name.
        let separator = if text.contains('{') { "," } else { "+" };
        let ends_name = |c: char| !c.is_alphanumeric() && c != '.';
        let spelled = |piece: &str| {
            let (word, sign) = piece.split_at(piece.trim_end_matches(ends_name).len());
            expanded(word).join(separator) + sign
        };
        let text: String = text.split_inclusive(ends_name).map(spelled).collect();
        let is_sign = |c: char| !c.is_alphanumeric();
        let exchanged = |piece: &str| {
            let (word, sign) = piece.split_at(piece.trim_end_matches(is_sign).len());
            match word {
                _ if word == self.0 => format!("{}{sign}", self.1),
                _ if word == self.1 => format!("{}{sign}", self.0),
                _ => piece.to_owned(),
            }
        };
        text.split_inclusive(is_sign).map(exchanged).collect()
    }

    /// Swaps the two names in every string of a JSON value.
    pub(crate) fn apply(&self, value: &mut Value) {
        match value {
            Value::String(text) => *text = self.text(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.apply(item)),
            Value::Object(fields) => fields.values_mut().for_each(|field| self.apply(field)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_names_are_exchanged_both_ways() {
        let exchange = Exchange("n1".into(), "n3".into());
        assert_eq!(exchange.text("delay=1ms@n2+n3>n1"), "delay=1ms@n2+n1>n3");
        assert_eq!(exchange.text("{n1<>n10;wan1>n3}"), "{n3<>n10;wan1>n1}");
    }

    #[test]
    fn whole_names_are_exchanged_also_inside_ranges() {
        let exchange = Exchange("n1".into(), "n11".into());
        assert_eq!(exchange.text("1.5s@n1+n10..n12+n100"), "1.5s@n11+n10+n1+n12+n100");
        assert_eq!(exchange.text("{n1..n3|n11}"), "{n11,n2,n3|n1}");
    }
}
