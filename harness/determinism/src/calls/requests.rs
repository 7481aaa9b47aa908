//! The requests of the controller and the agents: see [`squall_targets::supervision`].

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::sys::ptrace;
use nix::sys::signal::{Signal, kill};
use serde_json::{Value, json};
use squall_targets::supervision::{ASK, FETCH, MARK, Recorded, Request};

use super::{Entry, Handled, Outcome, entries};
use crate::network::Host;
use crate::state::{Call, Phase, Role, World};
use crate::tracee::Tid;

const REQUEST_BYTES_MAX: u64 = 1 << 26;

pub(super) const CALLS: &[Entry] = entries! {
    SYS_prctl => prctl,
};

fn prctl(world: &mut World, call: &Call) -> Handled {
    let ([option, operation, address, length, ..], thread) = (call.args(), call.thread);
    match operation {
        _ if option as i32 != MARK => return Ok(Outcome::Pass),
        ASK if length <= REQUEST_BYTES_MAX => {
            let request =
                serde_json::from_slice(&thread.read(address, length as usize)?).map_err(|_| Errno::EINVAL)?;
            let answer = perform(world, thread, request).map_err(|error| format!("{error:#}"));
            world.thread(thread).answer = serde_json::to_vec(&answer).map_err(|_| Errno::EINVAL)?;
        }
        FETCH => thread.write(address, &std::mem::take(&mut world.thread(thread).answer))?,
        _ => {}
    }
    Ok(Outcome::Return(world.thread(thread).answer.len() as i64))
}

fn perform(world: &mut World, thread: Tid, request: Request) -> Result<Value> {
    match request {
        Request::Join { node } => world.process_of(thread).host = Host(node),
        Request::BecomeDevice => {
            world.process_of(thread).role = Role::Device;
            super::show_time(world, thread);
        }
        Request::Direct(is_direct) => world.thread(thread).is_direct = is_direct,
        Request::DelayCaller(delay) => {
            if let Some(caller) = world.turn.and_then(|caller| world.threads.get_mut(&caller)) {
                caller.owed_ns += delay.as_nanos() as u64;
            }
        }
        Request::Fault(change) => {
            let host = world.process_of(thread).host;
            return world.faults.perform(host.0, world.now_ns, change);
        }
        Request::ResetCutConnections => return Ok(world.network.reset_cut_connections(&world.faults).into()),
        Request::Record(path) => {
            world.steps.begin(&path).with_context(|| format!("cannot create {}", path.display()))?
        }
        Request::Finish { last_step } => {
            world.steps.add(world.now_ns, format_args!("{last_step}"));
            world.phase = Phase::Judging;
            let mut warnings = Vec::from_iter(world.warnings.iter().cloned());
            warnings
                .extend(world.steps.end().err().map(|error| format!("The steps were not stored: {error}.")));
            return Ok(json!(Recorded { steps: world.steps.count, hash: world.steps.hash, warnings }));
        }
        Request::Hold => hold(world),
    }
    Ok(Value::Null)
}

/// Stops the target's processes for good, and ends their tracing so that a debugger can attach to them.
fn hold(world: &mut World) {
    let targets = world.processes.iter().filter(|(_, process)| process.role == Role::Target);
    for process in Vec::from_iter(targets.map(|(&id, _)| id)) {
        // These fail only for a process or a thread that has ended.
        let _ = kill(process.pid(), Signal::SIGSTOP);
        let threads = world.threads.iter().filter(|(_, thread)| thread.process == process);
        for thread in Vec::from_iter(threads.map(|(&id, _)| id)) {
            let _ = ptrace::detach(thread.pid(), None);
            world.remove_thread(thread);
        }
        world.remove_process(process);
    }
    world.phase = Phase::Held;
}
