//! The user's test: all that the user performs and asserts. It is kept beside the target and not behind it, so that a
//! wrapper of the target cannot lose a rule.

pub mod commands;
mod declared;
mod host;
mod ledger;
mod load;
mod obligations;
pub mod outside;
mod polled;
pub mod process;
pub mod program;
mod rules;
mod sdk;

use std::path::Path;

use anyhow::Result;
use squall_history::Subject;

pub use self::declared::Declared;
pub(crate) use self::host::{Host, TestContainer};
pub use self::ledger::{Entry, Ledger};
pub(crate) use self::load::LoadSpec;
pub use self::obligations::Obligations;
pub use self::polled::{Polled, Timing};
use self::program::TestProgram;
pub(crate) use self::rules::RuleSpec;
pub use self::sdk::Sdk;
pub(crate) use self::sdk::SdkSpec;
pub use crate::clients::big_integers;
pub use crate::step::command_line;

/// The user's actions, rules and loads.
#[derive(Clone)]
#[non_exhaustive]
pub struct UserTest {
    /// The test program, from the flag or the file.
    pub program: Option<TestProgram>,
    /// The part in a target file or a compose file, if the target comes from one.
    pub declared: Option<Declared>,
    /// The outside services for which the program or the file has stand-ins.
    pub outside: outside::Outside,
}

impl UserTest {
    /// Completes the test of a file. The program of `--test` replaces the one that the file names.
    ///
    /// # Errors
    /// The program does not start, or gives no valid description.
    pub fn new(declared: Option<Declared>, of_flag: Option<&str>) -> Result<UserTest> {
        let program = match (of_flag, declared.as_ref().and_then(|declared| declared.program.as_ref())) {
            (Some(program), _) => Some(TestProgram::open(program, Path::new("."))?),
            (None, Some((program, folder))) => Some(TestProgram::open(program, folder)?),
            (None, None) => None,
        };
        let outside = outside::Outside::new(declared.as_ref(), program.as_ref())?;
        Ok(UserTest { program, declared, outside })
    }

    /// The rules, handlers and loads, for each of which a run owes evidence. The actions depend on the run's mix.
    pub fn subjects(&self) -> Vec<(Subject, &str)> {
        // These patterns name every field, so that a new part of a test does not compile until it is considered here.
        let UserTest { program, declared, outside: _ } = self;
        let of_program = program.iter().flat_map(TestProgram::rule_names);
        let mut all: Vec<_> = of_program.map(|name| (Subject::Rule, name)).collect();
        let handlers = program.iter().flat_map(TestProgram::handlers);
        all.extend(handlers.map(|name| (Subject::Outside, name)));
        if let Some(Declared {
            rules,
            loads,
            program: _,
            outside: _,
            accept: _,
            settings: _,
            sdk: _,
            host: _,
            ready_within: _,
        }) = declared
        {
            all.extend(rules.iter().map(|rule| (Subject::Rule, rule.name.as_str())));
            // A suite is judged by its tests, and not by whether it succeeds as a whole.
            let subject = |load: &LoadSpec| if load.suite { Subject::Command } else { Subject::Load };
            all.extend(loads.iter().map(|load| (subject(load), load.name.as_str())));
        }
        all
    }

    pub fn has_actions(&self) -> bool {
        self.program.as_ref().is_some_and(TestProgram::has_actions)
    }

    /// Whether a load runs existing tests.
    pub fn has_suite(&self) -> bool {
        self.declared.iter().flat_map(|declared| &declared.loads).any(|load| load.suite)
    }

    /// Whether it has a test program, or a rule or a load that is a command.
    pub fn has_programs(&self) -> bool {
        let has_commands = |Declared { rules, loads, .. }: &Declared| {
            let mut steps = rules.iter().map(|rule| &rule.step).chain(loads.iter().map(|load| &load.step));
            steps.any(|step| step.runs().is_some())
        };
        self.program.is_some() || self.declared.as_ref().is_some_and(has_commands)
    }

    /// The times of all rules that squall evaluates.
    pub fn rule_timings(&self) -> Vec<Timing> {
        let of_file =
            self.declared.iter().flat_map(|declared| &declared.rules).filter_map(|rule| rule.timing().ok());
        let suites = self.declared.iter().flat_map(|declared| &declared.loads).filter(|load| load.suite);
        let of_suites = suites.map(|load| commands::suite_timing(&load.step));
        self.program.iter().flat_map(TestProgram::rule_timings).chain(of_file).chain(of_suites).collect()
    }

    /// The receiver of the assertions that the system's processes make.
    pub fn sdk(&self) -> Option<&Sdk> {
        self.declared.as_ref().map(|declared| &declared.sdk)
    }

    /// Whether the test was written for Antithesis, and so may have met only network faults and pauses.
    pub fn is_for_antithesis(&self) -> bool {
        self.declared.as_ref().is_some_and(Declared::is_for_antithesis)
    }
}
