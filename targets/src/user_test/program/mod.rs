//! A test program: the user's own actions and rules, in any language. One process serves a whole run, and answers
//! several requests at a time. The manual has the protocol (`reference/PROGRAMS.md`).

mod catalog;
mod library;
mod mix;
mod session;
mod sources;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use self::catalog::Catalog;
pub use self::mix::{ACTIONS, Mix};
pub use self::session::Session;
use crate::user_test::{Timing, command_line};

/// A test program that has described itself.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TestProgram {
    launch: Launch,
    catalog: Catalog,
}

/// The way to start a program.
#[derive(Clone, Debug, PartialEq)]
struct Launch {
    /// The file or the command, as the user gave it.
    name: String,
    folder: PathBuf,
}

impl TestProgram {
    /// Asks a program, given as a file or a command, for its actions and rules. Starts no thread.
    ///
    /// # Errors
    /// The program does not start, or gives no valid description.
    pub fn open(program: &str, folder: &Path) -> Result<TestProgram> {
        let launch = Launch { name: program.to_owned(), folder: std::path::absolute(folder)? };
        let catalog = Catalog::of(&launch).with_context(|| format!("the test program {program}"))?;
        Ok(TestProgram { launch, catalog })
    }

    /// Whether the program has actions, and not only rules.
    pub fn has_actions(&self) -> bool {
        !self.catalog.actions.is_empty()
    }

    /// The outside names for which it has handlers.
    pub(super) fn handlers(&self) -> impl Iterator<Item = &str> {
        self.catalog.outside.iter().map(String::as_str)
    }

    pub(super) fn rule_names(&self) -> impl Iterator<Item = &str> {
        self.catalog.rules.iter().map(|announced| announced.rule.name.as_str())
    }

    /// The times of the program's rules.
    pub fn rule_timings(&self) -> Vec<Timing> {
        self.catalog.rules.iter().filter_map(|rule| rule.timing().ok()).collect()
    }
}

impl Launch {
    /// The words of the command, and the command.
    fn command(&self) -> Result<(Vec<String>, Command)> {
        let mut argv = command_line(&self.name, &self.folder)?;
        let mut command = Command::new(&argv[0]);
        library::provide(&mut argv, &mut command, &self.folder)?;
        // Hashes of strings decide the order of Python's sets, which must not differ between runs with one seed.
        command.args(&argv[1..]).current_dir(&self.folder).env("PYTHONHASHSEED", "0");
        // By this variable a library knows that squall has started its program.
        command.env("SQUALL_NODES", "{}");
        Ok((argv, command))
    }
}
