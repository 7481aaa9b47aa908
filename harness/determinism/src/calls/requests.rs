//! Handles requests from the controller and the agents to the supervisor: see [`squall_node::supervision`].

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::sys::ptrace;
use nix::sys::signal::{Signal, kill};
use serde_json::{Value, json};
use squall_history::{Doubt, Subject};
use squall_node::containers::imitation::Credentials;
use squall_node::supervision::{ASK, FETCH, MARK, OBSERVE, OBSERVE_TEST, ObservedCall, Recorded, Request};

use super::{Entry, Handled, Interruption, Outcome, Wait, entries};
use crate::network::{CONTROLLER, Host};
use crate::state::{Call, Phase, Role, State, World};
use crate::sys;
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
            let text = thread.read(address, length as usize)?;
            let request = serde_json::from_slice(&text).map_err(|_| Errno::EINVAL)?;
            let answer = perform(world, thread, request).map_err(|error| format!("{error:#}"));
            let Some(answer) = answer.transpose() else {
                return Ok(Outcome::Wait(Wait { interruption: Interruption::None, ..Wait::default() }));
            };
            world.thread(thread).answer = serde_json::to_vec(&answer).map_err(|_| Errno::EINVAL)?;
        }
        OBSERVE | OBSERVE_TEST => world.process_of(thread).observed_by = Some(operation),
        FETCH => thread.write(address, &std::mem::take(&mut world.thread(thread).answer))?,
        _ => {}
    }
    Ok(Outcome::Return(world.thread(thread).answer.len() as i64))
}

/// Performs a request and returns the answer, or `None` if the thread must wait for it.
fn perform(world: &mut World, thread: Tid, request: Request) -> Result<Option<Value>> {
    match request {
        Request::Join { node } => world.process_of(thread).host = Host(node),
        Request::Imitate(ids) => {
            return Ok(Some(serde_json::from_value::<Credentials>(ids)?.register().into()));
        }
        Request::Wire(wiring) => world.network.wiring = wiring,
        Request::Listeners => {
            let host = world.process_of(thread).host;
            return Ok(Some(json!(world.network.listening(host))));
        }
        Request::BecomeDevice => {
            world.process_of(thread).role = Role::Device;
            world.has_devices = true;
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
            return world.faults.perform(host.0, world.now_ns, change).map(Some);
        }
        Request::ResetCutConnections => {
            return Ok(Some(world.network.reset_cut_connections(&world.faults).into()));
        }
        Request::Record(path) => {
            world.steps.begin(&path).with_context(|| format!("cannot create {}", path.display()))?
        }
        Request::Begin => world.begin_history(),
        Request::EndPauses => world.pauses.until_ns = world.pauses.until_ns.min(world.now_ns),
        Request::Pauses { with_places } => return Ok(Some(json!(world.pauses.log(with_places)))),
        Request::Doubts { has_network_faults } => {
            let mut doubts = world.pauses.doubts();
            for (program, port) in world.udp_ports.iter().filter(|_| has_network_faults) {
                let sentence = format!(
                    "{program} uses UDP port {port}, and a deterministic run applies network faults only to TCP: \
                     leave out --deterministic"
                );
                doubts.push(Doubt::new(Subject::Setup, "udp", sentence));
            }
            return Ok(Some(json!(doubts)));
        }
        Request::Finish { last_step } => {
            world.steps.add(world.now_ns, format_args!("{last_step}"));
            world.phase = Phase::Judging;
            let mut warnings = Vec::from_iter(world.warnings.iter().cloned());
            warnings
                .extend(world.steps.end().err().map(|error| format!("The steps were not stored: {error}.")));
            let real_ms = world.history_began.map(|began| (sys::real_time() - began).as_millis() as u64);
            return Ok(Some(json!(Recorded {
                steps: world.steps.count,
                hash: world.steps.hash,
                real_ms,
                warnings
            })));
        }
        Request::NextCall => return Ok(next_call(world, thread).map(|call| json!(call))),
        Request::ReleaseCall { id, returns } => release_call(world, Tid(id as i32), returns),
        Request::Deafen(inode, is_deaf) => {
            let id = world.network.find(inode).context("no such socket")?;
            world.network.sockets[id].is_deaf = is_deaf;
        }
        Request::Hold => hold(world),
    }
    Ok(Some(Value::Null))
}

/// Blocks a call at a crash point, and queues it for the node's agent.
pub(super) fn forward(world: &mut World, call: Box<Call>) {
    let (thread, host) = (call.thread, world.process_of(call.thread).host);
    world.thread(thread).state = State::Observed(call);
    let observer = world.observers.entry(host).or_default();
    observer.callers.push_back(thread);
    if let Some(agent) = observer.waiting.take().filter(|agent| world.threads.contains_key(agent)) {
        world.wake(agent);
    }
}

fn next_call(world: &mut World, agent: Tid) -> Option<ObservedCall> {
    let host = world.process_of(agent).host;
    let observer = world.observers.entry(host).or_default();
    while let Some(id) = observer.callers.pop_front() {
        if let Some(State::Observed(call)) = world.threads.get(&id).map(|thread| &thread.state) {
            // `NSpid` lists the thread's id in the supervisor's pid namespace first, then its id in the node's.
            let thread = id
                .status()
                .numbers("NSpid")
                .get(usize::from(host != CONTROLLER))
                .copied()
                .unwrap_or_default();
            let (number, args) = (call.number(), call.args());
            let is_test = world.process_of(id).observed_by == Some(OBSERVE_TEST);
            return Some(ObservedCall { id: id.0 as u64, thread, number, args, is_test });
        }
    }
    observer.waiting = Some(agent);
    None
}

fn release_call(world: &mut World, id: Tid, returns: Option<i64>) {
    let Some(thread) = world.threads.get_mut(&id) else { return };
    thread.state = match std::mem::replace(&mut thread.state, State::Runnable) {
        State::Observed(call) => {
            State::InCall(Box::new(Call { awaits_agent: false, returns, since_ns: world.now_ns, ..*call }))
        }
        other => return thread.state = other,
    };
    world.run_at(id, world.now_ns);
}

/// Stops the target's processes permanently, and detaches from them so that a debugger can attach.
fn hold(world: &mut World) {
    let targets = world.processes.iter().filter(|(_, process)| process.role == Role::Target);
    for process in Vec::from_iter(targets.map(|(&id, _)| id)) {
        // These fail only for a process or a thread that has ended.
        let _ = kill(process.pid(), Signal::SIGSTOP);
        for thread in Vec::from_iter(world.threads_of(process)) {
            let _ = ptrace::detach(thread.pid(), None);
            world.remove_thread(thread);
        }
        world.remove_process(process);
    }
    world.phase = Phase::Held;
}
