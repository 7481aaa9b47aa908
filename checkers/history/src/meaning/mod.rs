//! The interpretation of a history: its keys, the conventions of its recorder, and the meaning of errors.

pub(crate) mod canonical;
#[doc(hidden)]
pub(crate) mod keying;
pub(crate) mod keys;
pub(crate) mod moment;
pub(crate) mod refusal;
pub(crate) mod validate;
