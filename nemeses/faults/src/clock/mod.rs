//! Clock faults: the clocks that the processes of a node see are ahead, behind, fast, slow, jumping, or stand still.

#[cfg(target_arch = "x86_64")]
mod calls;
#[cfg(target_arch = "x86_64")]
mod fault;
#[cfg(target_arch = "x86_64")]
mod hook;
#[cfg(all(test, target_arch = "x86_64"))]
mod jvm;
mod machine;
#[cfg(target_arch = "x86_64")]
mod read;
#[cfg(all(test, target_arch = "x86_64"))]
mod servers;
mod skew;
#[cfg(target_arch = "x86_64")]
mod vdso;
mod words;

#[cfg(not(target_arch = "x86_64"))]
mod elsewhere;

#[cfg(not(target_arch = "x86_64"))]
pub use elsewhere::Clock;
#[cfg(target_arch = "x86_64")]
pub use fault::Clock;
pub(crate) use machine::MachineClock;
pub use machine::{MACHINE_CLOCK, MachineClockArgs};
pub use skew::{Clocks, Skew};
#[cfg(target_arch = "x86_64")]
pub use vdso::Vdso;
pub(super) use words::ahead;

/// The name under which nemeses request this fault from an agent.
pub const CLOCK: &str = "clock";

/// The probe argument that tests system call interception. Any other argument tests the vDSO hook.
pub const CALLS: &str = "calls";
