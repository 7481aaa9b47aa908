//! The workload of a test program's actions.

use anyhow::{Result, bail};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use squall_checkers::registry::of_workload;
use squall_targets::systems::test_program::{ACTIONS, Mix};
use squall_workloads::Workload;

use super::system::System;
use crate::exit::BadArgument;
use crate::spec::SWARM;

/// The workload, if the test asks for actions. A mix that the seed has chosen is written into the spec, so that a
/// repetition with another seed has the same mix.
pub(super) fn workload(system: &mut System, seed: u64) -> Result<Option<Workload>> {
    let (spec, program) = (&mut system.spec, system.program.as_ref().filter(|program| program.has_actions()));
    let is_wanted = spec.workload.as_deref().map_or(program.is_some(), |name| name == ACTIONS);
    let Some(program) = program.filter(|_| is_wanted) else {
        if is_wanted || spec.actions.is_some() {
            bail!(BadArgument(format!(
                "-w {ACTIONS} and --actions need a test program with actions, and no other workload: see `squall \
                 new test`"
            )));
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
    // The target's own client is not used, so the start need not wait for it.
    system.target.without_workload();
    Ok(Some(Workload { checkers: of_workload(ACTIONS).unwrap_or_default(), ..mix.workload() }))
}
