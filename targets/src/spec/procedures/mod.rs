//! The tables of a target file that describe an operator's work.

mod backup;
mod custom;
mod flags;
mod members;
mod steps;
mod upgrade;

use anyhow::Result;

pub(crate) use self::backup::BackupSpec;
pub(crate) use self::custom::CustomFault;
pub(crate) use self::flags::{Flag, FlagsSpec, VARIABLE};
pub(crate) use self::members::{MEMBERS, MembersSpec};
pub(crate) use self::steps::{Operation, Place, Steps};
pub(crate) use self::upgrade::{UpgradeSpec, VERSIONS};
use crate::step::check_process;

/// Checks that a list of services, or of processes, has only known names.
fn check_services(listed: &[String], known: &[&str]) -> Result<()> {
    listed.iter().try_for_each(|name| check_process(known, name))
}
