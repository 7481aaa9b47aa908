//! The flags of a test on the command line, for the commands that take all of them or some groups.

use std::marker::PhantomData;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use squall_targets::systems::maelstrom;

use crate::spec::{FLAGS, Flag, Group, TestSpec};

/// The groups of flags that a command takes.
pub(crate) trait Scope {
    fn has(group: Group) -> bool;
}

/// All flags of a test.
#[derive(Clone, Debug)]
pub(crate) struct OfTest;

/// The flags that choose a system and its nodes.
#[derive(Clone, Debug)]
pub(crate) struct OfSystem;

/// The flags that choose nodes.
#[derive(Clone, Debug)]
pub(crate) struct OfNodes;

impl Scope for OfTest {
    fn has(_: Group) -> bool {
        true
    }
}

impl Scope for OfSystem {
    fn has(group: Group) -> bool {
        group == Group::System || OfNodes::has(group)
    }
}

impl Scope for OfNodes {
    fn has(group: Group) -> bool {
        matches!(group, Group::Nodes | Group::Machines)
    }
}

/// A test, as far as the flags of a scope describe it.
#[derive(Clone, Debug)]
pub(crate) struct SpecArgs<S> {
    pub(crate) spec: TestSpec,
    scope: PhantomData<S>,
}

fn flags<S: Scope>() -> impl Iterator<Item = &'static Flag> {
    FLAGS.iter().filter(|flag| S::has(flag.group))
}

impl<S: Scope> Args for SpecArgs<S> {
    fn augment_args(command: Command) -> Command {
        let (mut flags, default) = (Vec::from_iter(flags::<S>()), TestSpec::default());
        flags.sort_by_key(|flag| flag.group);
        command.args(flags.into_iter().map(|flag| flag.arg(&default)))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<S: Scope> FromArgMatches for SpecArgs<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        // A command's own flag may have the name of a flag outside its scope.
        let source = |name: &str| {
            flags::<S>().find(|flag| flag.name == name).and_then(|flag| matches.value_source(&flag.id()))
        };
        let is_typed = |name: &str| source(name) == Some(ValueSource::CommandLine);
        let conflict = |what: String| clap::Error::raw(ErrorKind::ArgumentConflict, what);
        if ["nemesis", "schedule", "replay"].into_iter().filter(|name| is_typed(name)).count() > 1 {
            return Err(conflict("-n, --schedule and --replay cannot be used with each other".to_owned()));
        }
        let mut spec = TestSpec::new("");
        for flag in flags::<S>() {
            // The command line takes precedence over the environment, and the environment over `squall.toml`.
            let is_overridden = match flag.name {
                "schedule" => source("nemesis") > source("schedule"),
                "bin" => is_typed("target") && spec.target != maelstrom::NAME,
                // A running cluster has no default target, but a replay has that of its run.
                "target" => {
                    let is_default = source("target") == Some(ValueSource::DefaultValue);
                    is_default && source("running").is_some() && source("replay").is_none()
                }
                _ => false,
            };
            if is_overridden && is_typed(flag.name) {
                let target = &spec.target;
                return Err(conflict(format!(
                    "--bin runs a node written for Maelstrom, and cannot be used with -t {target}"
                )));
            }
            for text in matches.get_raw(&flag.id()).into_iter().flatten().filter(|_| !is_overridden) {
                flag.set(&mut spec, text).map_err(conflict)?;
            }
        }
        if !is_typed("target") {
            spec.target_first_file();
        }
        // Values from variables or `squall.toml` are no mistake: they may be meant for other runs. The nodes of a
        // replay are not known yet.
        let is_local = !spec.environment.ssh && spec.environment.via.is_none() && spec.running.is_none();
        let unused =
            flags::<S>().filter(|flag| is_local && flag.group == Group::Machines && is_typed(flag.name));
        let unused = Vec::from_iter(unused.map(|flag| format!("--{}", flag.name)));
        if !unused.is_empty() && !is_typed("replay") {
            return Err(conflict(format!(
                "{}: for --env ssh only; add that flag and the nodes (--env ssh --nodes db1,db2), or leave this out",
                unused.join(", ")
            )));
        }
        Ok(SpecArgs { spec, scope: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|args| *self = args)
    }
}
