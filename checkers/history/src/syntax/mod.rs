//! Parsers of the notations that histories are written in: JSON, EDN and Fressian.

pub(crate) mod cursor;
pub(crate) mod date;
pub(crate) mod edn;
pub(crate) mod error;
pub(crate) mod fressian;
pub(crate) mod fressian_tags;
pub(crate) mod json;
pub(crate) mod plain;
