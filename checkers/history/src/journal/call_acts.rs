//! The table of the ways in which a call between services can be made to fail. Nemeses and reports both read it.

/// The HTTP status of an injected error, unless the fault names another.
pub const STATUS: u16 = 503;

/// The thing that is done to a connection or to its caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    Reset,
    Silence,
    Delay,
    Status,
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
    at_reply(
        "delay-reply",
        Deed::Delay,
        "the call takes effect, and its reply arrives when the fault is healed",
    ),
    at_request(
        "error",
        Deed::Status,
        "an HTTP/1 request is not sent, and gets the status 503; error=500 chooses another",
    ),
    at_reply(
        "error-after",
        Deed::Status,
        "an HTTP/1 request takes effect, and gets the status 503; also with =STATUS",
    ),
    at_request("kill-before", Deed::Kill, "the caller is killed just before it sends the request"),
    at_reply(
        "kill-after",
        Deed::Kill,
        "the caller is killed when the reply has arrived, before it acts on it",
    ),
    at_request("pause-before", Deed::Pause, "the caller is paused just before it sends the request"),
    at_reply(
        "pause-after",
        Deed::Pause,
        "the caller is paused when the reply has arrived, before it acts on it",
    ),
];
