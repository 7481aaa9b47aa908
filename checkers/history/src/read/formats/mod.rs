//! One reader per file format, and the detection of the format.

pub(crate) mod awdit;
pub(crate) mod csv;
pub(crate) mod dbcop;
pub(crate) mod dbcop_json;
pub(crate) mod dbcop_text;
pub(crate) mod detect;
pub(crate) mod edn_file;
pub(crate) mod edn_op;
pub(crate) mod etcd_report;
pub(crate) mod fastlin;
pub(crate) mod jepsen_blocks;
pub(crate) mod jepsen_log;
pub(crate) mod jepsen_test;
pub(crate) mod json_op;
pub(crate) mod jsonl;
pub(crate) mod plume;
