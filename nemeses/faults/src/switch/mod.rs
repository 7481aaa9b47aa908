//! The switch of a local cluster: a thread of the agent `switch` that forwards the frames between nodes in user space.
//!
//! With this switch, partitions, packet faults and regions need no netfilter, tc or external program. The kernel's
//! bridge forwards until the first such fault is probed or injected, so runs without network faults have no overhead.
//! From then on the bridge's ports are isolated from each other, and only the traffic of clients and the controller
//! stays in the kernel.

mod connections;
mod faults;
mod forwarding;
mod frame;
mod pcap;
mod ports;
#[cfg(test)]
mod tests;
mod thread;
mod trace;
mod traffic;

use std::sync::{Arc, Mutex};

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};
use squall_history::Receipt;
use squall_history::parallel::Locked;
use squall_node::Unavailable;
use squall_node::agent::NodeFault;
use squall_node::cluster::local::Port;

pub use self::faults::SwitchPackets;
pub(crate) use self::faults::Tracing;
use self::thread::Running;
pub(crate) use self::traffic::Counting;
pub use self::traffic::TRAFFIC;

/// The kind of the request that controls the switch.
pub const SWITCH: &str = "switch";

/// The argument of an injection that turns the switch off.
pub const KERNEL: &str = "kernel";

const REMEDY: &str =
    "allow packet sockets (CONFIG_PACKET, and CAP_NET_RAW in a container), or use --network kernel";

/// A handle to the switch, shared by the faults of one agent.
///
/// As a [`NodeFault`], a probe starts the switch and `observe` returns its counters. Injecting `"kernel"` disables the
/// switch, so that network faults use nftables, iptables and tc instead.
#[derive(Clone, Default)]
pub(crate) struct Switch(Arc<Mutex<State>>);

#[derive(Default)]
enum State {
    #[default]
    Idle,
    Running(Arc<Running>),
    /// Disabled, with the reason.
    Off(String),
}

impl Switch {
    /// The running switch, which is started if need be. A start that failed is not tried again.
    fn running(&self) -> Result<Arc<Running>> {
        let mut state = self.0.locked();
        if let State::Idle = *state {
            let ports = Port::all().context("listing the ports");
            let started = ports.and_then(|ports| match ports.is_empty() {
                true => bail!("there are no local nodes"),
                false => Running::start(ports),
            });
            *state = match started {
                Ok(running) => State::Running(Arc::new(running)),
                Err(error) => {
                    eprintln!("the switch cannot start, so the kernel's mechanisms are used: {error:#}");
                    State::Off(format!("{error:#}"))
                }
            };
        }
        match &*state {
            State::Running(running) => Ok(running.clone()),
            State::Off(why) => Err(Unavailable::new(format!("the switch cannot run: {why}"), REMEDY).into()),
            State::Idle => unreachable!("started above"),
        }
    }

    fn if_running(&self) -> Option<Arc<Running>> {
        let state = self.0.locked();
        if let State::Running(running) = &*state { Some(running.clone()) } else { None }
    }
}

impl NodeFault for Switch {
    fn kind(&self) -> &'static str {
        SWITCH
    }

    fn probe(&mut self, _args: &Value) -> Result<()> {
        self.running().map(drop)
    }

    fn inject(&mut self, args: &Value, _pids: &[i32]) -> Result<Receipt> {
        let mut state = self.0.locked();
        match *state {
            _ if args != KERNEL => bail!("the switch takes \"{KERNEL}\", not {args}"),
            State::Running(_) => {
                bail!("the switch is already forwarding: choose the kernel before any network fault")
            }
            _ => *state = State::Off("the kernel's mechanisms were chosen".to_owned()),
        }
        Ok(Receipt::confirmed("the kernel forwards"))
    }

    fn observe(&mut self, _pids: &[i32]) -> Result<Value> {
        let Some(running) = self.if_running() else { return Ok(Value::Null) };
        running.with(|state| json!({ "sent": state.sent, "overflowed": state.overflowed() }))
    }

    fn heal(&mut self, _pids: &[i32]) -> Result<Receipt> {
        Ok(Receipt::unconfirmed("the switch is not a fault"))
    }
}
