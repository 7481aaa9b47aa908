//! The faults that an agent injects on its node, or on the switch between nodes.
//!
//! Use them as `squall_nemeses::faults`. They need only the runtime of a node, and no system under test.

mod addresses;
mod chain;
mod clock;
mod cut;
mod disk;
mod dns;
mod files;
mod listening;
mod memory;
mod packets;
mod processes;
#[doc(hidden)]
pub mod settings;
mod signal;
#[doc(hidden)]
pub mod simulated;
mod switch;
mod sys;
#[cfg(test)]
mod testnet;
mod threads;
mod throttle;

pub(crate) use clock::MachineClock;
pub use clock::{CALLS, CLOCK, Clock, Clocks, MACHINE_CLOCK, MachineClockArgs, Skew};
pub use cut::{At, Cut, CutArgs, CutOptions, CutOptions as How, Flap};
pub use cut::{DROPPED_BEFORE, LOST};
pub use disk::ANNOUNCE_POWER_FAILURE;
pub use disk::{DISK, Disk, DiskArgs, DiskProfile, FUSE};
pub use dns::{DNS, DnsArgs};
pub use files::{Act, Damage, FILES, Files, FilesArgs};
pub use memory::{Headroom, Memory};
pub use packets::{CORRUPT, PORTS};
pub use packets::{Flow, Gilbert, PacketArgs, Packets, Profile, Spread};
pub use signal::Signal;
use squall_node::agent::NodeFault;
pub use switch::{KERNEL, SWITCH, SwitchPackets, TRAFFIC};
pub use throttle::{Share, Throttle};

/// If an effect was expected this many times and never occurred, the fault is considered not to work.
const EXPECTED_EFFECTS_MIN: f64 = 20.0;

/// One instance of every fault, for an agent.
pub fn all() -> Vec<Box<dyn NodeFault>> {
    let [packets, regions] = Packets::both();
    let switch = switch::Switch::default();
    let [switch_packets, switch_regions] = SwitchPackets::both(&switch);
    let mut all: Vec<Box<dyn NodeFault>> = vec![
        Box::new(Clock::default()),
        Box::new(MachineClock::default()),
        Box::new(switch.cut()),
        Box::new(Disk::default()),
        Box::new(Files::default()),
        Box::new(packets),
        Box::new(regions),
        Box::new(Signal::default()),
        Box::new(Throttle::slow()),
        Box::new(Throttle::cpu()),
        Box::new(Memory::default()),
        Box::new(dns::Dns),
        Box::new(switch_packets),
        Box::new(switch_regions),
        Box::new(switch::Tracing(switch.clone())),
        Box::new(switch::Counting::new(switch.clone())),
        Box::new(switch),
    ];
    if squall_node::supervision::is_active() {
        let simulated = simulated::faults();
        all.retain(|fault| simulated.iter().all(|other| other.kind() != fault.kind()));
        all.extend(simulated);
    }
    all
}
