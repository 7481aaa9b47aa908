//! The kernel features that faults depend on.

use crate::faults;

/// A kernel feature that some faults depend on.
#[derive(Clone, Copy, Debug)]
pub struct Means {
    /// Its name.
    pub name: &'static str,
    /// The kind of node fault that probes the feature, and the probe's argument (none if empty).
    pub probe: (&'static str, &'static str),
    /// The faults that are unavailable without the feature.
    pub lost: &'static str,
}

/// The features that are probed separately, because a fault may work without one or have a fallback.
pub static MEANS: [Means; 4] = [
    Means {
        name: "FUSE",
        probe: (faults::DISK, faults::FUSE),
        lost: "-n power; with -n disk, reads and writes that fail or are slow, and full disks",
    },
    Means {
        name: "seccomp notification",
        probe: (faults::CLOCK, faults::CALLS),
        lost: "with -n clock, direct system calls and waits for an absolute deadline; -n disk without FUSE",
    },
    Means { name: "ptrace and the vDSO", probe: (faults::CLOCK, ""), lost: "-n clock" },
    Means { name: "signals", probe: ("signal", ""), lost: "-n pause, -n slow, -n cpu" },
];
