//! `--actions`: the workload of a test program's actions, and the operations of a register.

use anyhow::{Result, bail, ensure};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::registry::of_workload;
use squall_targets::user_test::program::{ACTIONS, Mix};
use squall_workloads::generator::GeneratorExt as _;
use squall_workloads::{Op, Workload};

use super::system::System;
use crate::exit::BadArgument;
use crate::spec::SWARM;

/// The op sets of registers, each with its operations.
const REGISTERS: [(&str, &[&str]); 2] =
    [("register", &["read", "write", "cas"]), ("register-delete", &["read", "write", "cas", "delete"])];

/// The operations of a register that cannot be left out.
const REQUIRED: [&str; 2] = ["read", "write"];

/// The name in an item of `--actions`, which may have a weight.
pub(crate) fn action_name(action: &str) -> &str {
    action.split_once('=').map_or(action, |(name, _)| name)
}

fn no_program() -> BadArgument {
    BadArgument(format!(
        "-w {ACTIONS} and --actions need a test program with actions, and no other workload: see `squall new test`"
    ))
}

/// Limits a workload on registers to the operations that `--actions` lists. Returns the operations of the test as that
/// flag would list them; none if the workload offers no choice.
pub(super) fn choose(system: &System, mut workload: Workload) -> Result<(Workload, Vec<String>)> {
    let items = |list: &str| Vec::from_iter(list.split(',').map(|item| item.trim().to_owned()));
    let listed = system.spec.actions.as_deref().map(items);
    if let Some(program) = system.test.program.as_ref().filter(|_| workload.op_set == ACTIONS) {
        return Ok((workload, listed.unwrap_or_else(|| items(&Mix::of(program).to_string()))));
    }
    let all = REGISTERS.iter().filter(|(op_set, _)| *op_set == workload.op_set).flat_map(|(_, all)| *all);
    let served = all.filter(|name| !system.target.lacks(&workload.op_set, &Op::new(**name)));
    let mut served = Vec::from_iter(served.map(ToString::to_string));
    let has_required = |names: &[String]| REQUIRED.iter().all(|name| names.iter().any(|it| it == name));
    if !has_required(&served) {
        served.clear();
    }
    let Some(listed) = listed else { return Ok((workload, served)) };
    ensure!(
        !served.is_empty(),
        BadArgument(format!("{}; --actions also takes a register's operations", no_program()))
    );
    ensure!(
        has_required(&listed) && listed.iter().all(|name| served.contains(name)),
        BadArgument(format!("--actions: choose among {}, and include read and write", served.join(", ")))
    );
    let kept = listed.clone();
    workload.generator = Box::new(workload.generator.filter(move |op| kept.iter().any(|name| *name == op.f)));
    Ok((workload, listed))
}

/// The workload, if the test asks for actions. A mix that the seed has chosen is written into the spec, so that a
/// repetition with another seed has the same mix.
pub(super) fn workload(system: &mut System, seed: u64) -> Result<Option<Workload>> {
    let (spec, program) =
        (&mut system.spec, system.test.program.as_ref().filter(|program| program.has_actions()));
    let is_wanted = spec.workload.as_deref().map_or(program.is_some(), |name| name == ACTIONS);
    let Some(program) = program.filter(|_| is_wanted) else {
        if is_wanted {
            bail!(no_program());
        }
        return Ok(None);
    };
    let mut mix = Mix::of(program);
    match spec.actions.as_deref() {
        Some(SWARM) => {
            mix = mix.varied(&mut ChaCha8Rng::seed_from_u64(seed));
            spec.actions = Some(mix.to_string());
        }
        Some(list) => mix = mix.chosen(list).map_err(|error| BadArgument(format!("--actions: {error:#}")))?,
        None => {}
    }
    spec.workload = Some(ACTIONS.to_owned());
    Ok(Some(Workload { checkers: of_workload(ACTIONS).unwrap_or_default(), ..mix.workload() }))
}
