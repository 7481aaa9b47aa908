//! The modes of a transaction, as statements and the options of a connection choose them.

use crate::input::contains;

#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Isolation {
    #[default]
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

/// A mode is `None` where it is not chosen.
#[derive(Clone, Copy, Default)]
pub(crate) struct Modes {
    pub(crate) isolation: Option<Isolation>,
    pub(crate) is_read_only: Option<bool>,
    pub(crate) is_deferrable: Option<bool>,
}

impl Modes {
    /// The modes that a text names, as keywords (`READ ONLY`) or as settings (`transaction_read_only = on`).
    pub(crate) fn named(text: &[u8]) -> Modes {
        let text =
            Vec::from_iter(text.iter().filter(|it| it.is_ascii_alphanumeric()).map(u8::to_ascii_lowercase));
        let isolation = if contains(&text, b"serializable") {
            Isolation::Serializable
        } else if contains(&text, b"repeatable") {
            Isolation::RepeatableRead
        } else {
            Isolation::ReadCommitted
        };
        Modes {
            isolation: contains(&text, b"isolation").then_some(isolation),
            is_read_only: switch(&text, b"readonly").or(contains(&text, b"readwrite").then_some(false)),
            is_deferrable: switch(&text, b"deferrable"),
        }
    }

    /// These modes, and the others' where they choose none.
    pub(crate) fn or(self, others: Modes) -> Modes {
        Modes {
            isolation: self.isolation.or(others.isolation),
            is_read_only: self.is_read_only.or(others.is_read_only),
            is_deferrable: self.is_deferrable.or(others.is_deferrable),
        }
    }
}

/// Whether a text without spaces and punctuation switches a mode on or off.
fn switch(text: &[u8], mode: &[u8]) -> Option<bool> {
    let at = memchr::memmem::find(text, mode)?;
    let after = &text[at + mode.len()..];
    let value = after.strip_prefix(b"to").unwrap_or(after);
    let is_off = [&b"off"[..], b"false", b"0"].iter().any(|word| value.starts_with(word));
    Some(!is_off && !text[..at].ends_with(b"not"))
}
