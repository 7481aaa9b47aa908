//! The table of the ways in which a call between services can be made to fail. Nemeses and reports both read it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The HTTP status of an injected error, unless the fault names another.
pub const STATUS: u16 = 503;
/// The caller in the keys of the calls that test programs and loads make.
pub const TEST: &str = "test";
/// Stands in a journal for the node of such a call, if it was made outside the nodes. No node can have this name.
pub const TEST_NODE: &str = "the test";
/// The characters between the words of a call's name.
pub const WORD_ENDS: [char; 4] = [' ', '/', ':', '.'];

/// An error with which a service can answer a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
#[non_exhaustive]
pub enum CallError {
    /// Of HTTP.
    Status(u16),
    Unavailable,
    Serialization,
    Deadlock,
    Shutdown,
    ReadOnly,
    Loading,
    NotLeader,
    NotEnoughReplicas,
    Rebalance,
    /// A consumer of Kafka is no longer a member of its group.
    Evicted,
    NotCoordinator,
}

/// The errors that have names, each with its words in a sentence.
const ERRORS: [(CallError, &str, &str); 11] = [
    (CallError::Unavailable, "unavailable", "UNAVAILABLE"),
    (CallError::Serialization, "serialization", "a serialization failure"),
    (CallError::Deadlock, "deadlock", "a deadlock error"),
    (CallError::Shutdown, "shutdown", "a shutdown error"),
    (CallError::ReadOnly, "readonly", "READONLY"),
    (CallError::Loading, "loading", "LOADING"),
    (CallError::NotLeader, "not-leader", "NOT_LEADER_OR_FOLLOWER"),
    (CallError::NotEnoughReplicas, "not-enough-replicas", "NOT_ENOUGH_REPLICAS"),
    (CallError::Rebalance, "rebalance", "REBALANCE_IN_PROGRESS"),
    (CallError::Evicted, "evicted", "UNKNOWN_MEMBER_ID"),
    (CallError::NotCoordinator, "not-coordinator", "NOT_COORDINATOR"),
];

impl CallError {
    /// Whether it asks the caller to repeat its transaction.
    pub fn is_conflict(self) -> bool {
        matches!(self, CallError::Deadlock | CallError::Serialization)
    }

    /// Whether a caller can get it although its call has taken effect. A gateway's errors can, and those of a
    /// broker that waits for its replicas; a database's cannot.
    pub fn may_follow_effect(self) -> bool {
        matches!(
            self,
            CallError::Status(_)
                | CallError::Unavailable
                | CallError::NotLeader
                | CallError::NotEnoughReplicas
        )
    }

    /// The words that follow "answered with".
    pub fn words(self) -> String {
        ERRORS.iter().find(|it| it.0 == self).map_or_else(|| self.to_string(), |it| it.2.to_owned())
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::Status(status) => status.fmt(f),
            _ => ERRORS.iter().filter(|it| it.0 == *self).try_for_each(|it| f.write_str(it.1)),
        }
    }
}

impl FromStr for CallError {
    type Err = String;

    fn from_str(text: &str) -> Result<CallError, String> {
        let status = text.parse().ok().filter(|status| (400..600).contains(status)).map(CallError::Status);
        let named = ERRORS.iter().find(|it| it.1.eq_ignore_ascii_case(text)).map(|it| it.0);
        status.or(named).ok_or_else(|| {
            format!("an error is a status from 400 to 599, or one of {}", ERRORS.map(|it| it.1).join(", "))
        })
    }
}

impl From<CallError> for String {
    fn from(error: CallError) -> String {
        error.to_string()
    }
}

impl TryFrom<String> for CallError {
    type Error = String;

    fn try_from(text: String) -> Result<CallError, String> {
        text.parse()
    }
}

/// A fault that changes the messages of a call, and so suits only some calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// This error, or else the first that the call can get.
    Error(Option<CallError>),
    /// The call is delivered twice.
    Repeat,
}

impl Edit {
    /// Parses the text that it is displayed as.
    pub fn named(text: &str) -> Option<Edit> {
        let error = || Some(Edit::Error(Some(text.strip_prefix("error=")?.parse().ok()?)));
        [Edit::Error(None), Edit::Repeat].into_iter().find(|edit| edit.to_string() == text).or_else(error)
    }
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Edit::Error(Some(error)) => write!(f, "error={error}"),
            Edit::Error(None) => f.write_str("error"),
            Edit::Repeat => f.write_str("duplicate"),
        }
    }
}

/// Whether a name or a key equals this one, in which a `*` stands for one word.
pub fn covers(general: &str, name: &str) -> bool {
    let mut words = general.split(WORD_ENDS).zip(name.split(WORD_ENDS));
    words.all(|(wanted, word)| wanted == word || wanted == "*")
        && general.matches(WORD_ENDS).eq(name.matches(WORD_ENDS))
}

/// The keys of calls that have parameters. A call that was seen before they were learnt has its own words there.
pub struct GeneralKeys(Vec<String>);

impl GeneralKeys {
    pub fn among(keys: impl IntoIterator<Item = String>) -> GeneralKeys {
        let mut keys = Vec::from_iter(keys.into_iter().filter(|key| key.contains('*')));
        keys.sort_by_cached_key(|key| (std::cmp::Reverse(key.matches('*').count()), key.clone()));
        GeneralKeys(keys)
    }

    /// The most general key that covers this one, or else the key itself.
    pub fn listed<'a>(&'a self, key: &'a str) -> &'a str {
        self.0.iter().find(|general| covers(general, key)).map_or(key, String::as_str)
    }
}

/// The thing that is done to a connection or to its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    Reset,
    Silence,
    /// A silence that no healing ends.
    Forget,
    Delay,
    Error,
    Repeat,
    Kill,
    Pause,
}

/// A way to make a call fail.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Act {
    pub name: &'static str,
    /// Whether it waits for the reply, so that the call takes effect.
    pub is_at_reply: bool,
    pub deed: Deed,
    pub about: &'static str,
}

/// All acts, beginning with the default.
pub const fn acts() -> &'static [Act] {
    ACTS
}

const fn at_request(name: &'static str, deed: Deed, about: &'static str) -> Act {
    Act { name, is_at_reply: false, deed, about }
}

const fn at_reply(name: &'static str, deed: Deed, about: &'static str) -> Act {
    Act { name, is_at_reply: true, deed, about }
}

const ACTS: &[Act] = &[
    at_reply(
        "lose-reply",
        Deed::Reset,
        "the call takes effect, and the connection is reset before the reply arrives; the default",
    ),
    at_reply("lose-reply+silent", Deed::Silence, "the call takes effect, and the caller hears nothing more"),
    at_request(
        "lose-request",
        Deed::Reset,
        "the request seems to be sent but is not, and the connection is reset",
    ),
    at_request(
        "lose-request+silent",
        Deed::Silence,
        "the request seems to be sent but is not, and the caller hears nothing more",
    ),
    at_request(
        "lose-request+forever",
        Deed::Forget,
        "the request is lost, and its connection stays silent after the healing; new connections work",
    ),
    at_reply(
        "delay-reply",
        Deed::Delay,
        "the call takes effect, and its reply arrives when the fault is healed",
    ),
    at_request(
        "error",
        Deed::Error,
        "the call has no effect, and gets an error of its protocol: error=429, error=deadlock, error=readonly",
    ),
    at_reply(
        "error-after",
        Deed::Error,
        "a call of HTTP, gRPC or Kafka takes effect, and gets an error such as 503; also with =STATUS",
    ),
    at_reply(
        "duplicate",
        Deed::Repeat,
        "a broker's message or an idempotent HTTP request is delivered twice",
    ),
    at_request("kill-before", Deed::Kill, "the caller is killed, and its request never leaves"),
    at_reply(
        "kill-after",
        Deed::Kill,
        "the caller is killed when the reply has arrived, before it acts on it",
    ),
    at_request("pause-before", Deed::Pause, "the caller is paused, and its request leaves after the pause"),
    at_reply(
        "pause-after",
        Deed::Pause,
        "the caller is paused when the reply has arrived, before it acts on it",
    ),
];
