//! Nodes for tests: network namespaces joined by a bridge, inside scratch namespaces that end with the test.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::process::Command;
use std::thread;
use std::time::Duration;

use nix::sched::{CloneFlags, CpuSet, sched_getcpu, sched_setaffinity, setns};
use nix::unistd::Pid;

use squall_node::agent::NodeFault as _;
use squall_testkit::again;
pub(crate) use squall_testkit::again::{in_guest, is_guest};

use super::switch::Switch;
use super::{Cut, Packets};

/// Re-runs a test, given its full name, in new namespaces: with a user namespace, as for an ordinary user, and also
/// without one if we are root.
pub(crate) fn in_namespaces(test: &str, body: impl FnOnce()) {
    let user: &[&str] = &["--user", "--map-root-user"];
    let ways: &[&[&str]] = if nix::unistd::geteuid().is_root() { &[user, &[]] } else { &[user] };
    again::in_namespaces(test, ways, body);
}

/// Like `in_namespaces`, for a test of netfilter and tc. Skips the test if their programs are missing.
pub(crate) fn with_netfilter(test: &str, body: impl FnOnce()) {
    if squall_testkit::has(&["ip", "tc", "ss", "nft", "iptables"]) {
        in_namespaces(test, body);
    }
}

/// Like `in_namespaces`, for a test of the switch, which needs `ip` only to build its network.
pub(crate) fn with_switch(test: &str, body: impl FnOnce()) {
    if squall_testkit::has(&["ip"]) {
        in_namespaces(test, body);
    }
}

/// The mechanism of network faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum By {
    Switch,
    Kernel,
}

/// Makes the tests `NAME::switch` and `NAME::kernel` of each function `NAME(By)`.
macro_rules! by_both {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            use $crate::testnet::{By, with_netfilter, with_switch};

            fn named(mechanism: &str) -> String {
                format!("{}::{mechanism}", module_path!().split_once("::").unwrap().1)
            }

            #[test]
            fn switch() {
                with_switch(&named("switch"), || super::$name(By::Switch));
            }

            #[test]
            fn kernel() {
                with_netfilter(&named("kernel"), || super::$name(By::Kernel));
            }
        }
    )*};
}
pub(crate) use by_both;

/// Retries a measurement until it succeeds, or panics with the last error. Other tests keep the machine busy, so a
/// single failure proves little, whereas a broken fault fails every time.
pub(crate) fn measured(mut measure: impl FnMut() -> Result<(), String>) {
    const TRIES: u32 = 6;
    for n in 1.. {
        let Err(why) = measure() else { return };
        assert!(n < TRIES, "measured {n} times, at last: {why}");
        println!("measured again: {why}");
        thread::sleep(Duration::from_millis(500));
    }
}

/// Nodes `1..=n` with addresses 10.92.0.N and fd92::N on a bridge in the namespace of the test.
pub(crate) struct TestNet {
    n: usize,
    pub(crate) switch: Option<Switch>,
}

impl TestNet {
    pub(crate) fn by(by: By, n: usize) -> TestNet {
        let mut net = TestNet::new(n);
        if by == By::Switch {
            net.switch.insert(Switch::default()).probe(&serde_json::Value::Null).unwrap();
        }
        net
    }

    /// A `Cut` for the links between the nodes: on the user-space switch if there is one, else with netfilter.
    pub(crate) fn cut(&self) -> Cut {
        self.switch.as_ref().map_or_else(Cut::default, Switch::cut)
    }

    /// The `packets` and `regions` faults for the packets that a node receives.
    pub(crate) fn packets(&self, node: usize) -> [Packets; 2] {
        self.switch
            .as_ref()
            .map_or_else(Packets::both, |switch| switch.packets_of(&format!("n{node}")).unwrap())
    }

    /// A network in which the bridge forwards. Ports and addresses are those of a local cluster.
    pub(crate) fn new(n: usize) -> TestNet {
        // Pin the test to one core: each core has its own packet queue, so packets could overtake each other.
        let mut one_core = CpuSet::new();
        one_core.set(sched_getcpu().unwrap()).unwrap();
        sched_setaffinity(Pid::from_raw(0), &one_core).unwrap();
        let mut script = "set -e; mount -t tmpfs none /run; ip link set lo up; ip link add br0 type bridge; \
            ip link set br0 up\n"
            .to_owned();
        for i in 1..=n {
            script += &format!(
                "ip netns add n{i}; \
                 ip link add n{i} type veth peer name eth0 address 02:92:00:00:00:{i:02x} netns n{i}; \
                 ip link set n{i} master br0 up; ip -n n{i} link set lo up; ip -n n{i} link set eth0 up; \
                 ip -n n{i} addr add 10.92.0.{i}/24 dev eth0; ip -n n{i} addr add fd92::{i}/64 dev eth0 nodad\n"
            );
        }
        sh(&script);
        TestNet { n, switch: None }
    }

    /// Runs something in the network namespace of a node.
    pub(crate) fn on<T: Send>(&self, i: usize, act: impl FnOnce() -> T + Send) -> T {
        assert!((1..=self.n).contains(&i));
        thread::scope(|scope| {
            let inside = scope.spawn(move || {
                setns(File::open(format!("/run/netns/n{i}")).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
                act()
            });
            inside.join().expect("no panic on the node")
        })
    }

    /// A UDP socket on a node's address; port 0 is any.
    pub(crate) fn udp(&self, node: usize, version: u8, port: u16) -> UdpSocket {
        self.on(node, || UdpSocket::bind((address(node, version), port)).unwrap())
    }

    /// Whether a datagram from one node arrives at another.
    pub(crate) fn reaches(&self, from: usize, to: usize, version: u8) -> bool {
        self.reaches_port(from, to, version, 0)
    }

    /// Like `reaches`, for a given port; 0 is any.
    pub(crate) fn reaches_port(&self, from: usize, to: usize, version: u8, port: u16) -> bool {
        let (sender, receiver) = (self.udp(from, version, 0), self.udp(to, version, port));
        receiver.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
        sender.send_to(b"hello", receiver.local_addr().unwrap()).unwrap();
        // Each request makes the switch forward its waiting frames, however busy the machine is. Three rounds cover the
        // neighbour request, its answer, and the datagram.
        for _ in 0..3 {
            if let Some(mut switch) = self.switch.clone() {
                switch.observe(&[]).unwrap();
            }
            match receiver.recv(&mut [0; 8]) {
                Ok(5) => return true,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                other => panic!("{from} to {to}: {other:?}"),
            }
        }
        false
    }
}

/// Removes the network, so that a test can create another one.
impl Drop for TestNet {
    fn drop(&mut self) {
        self.switch = None;
        let nodes: String = (1..=self.n).map(|i| format!("ip link del n{i}; ip netns del n{i}; ")).collect();
        sh(&format!("{nodes} ip link del br0; true"));
    }
}

/// The address of a node.
pub(crate) fn address(i: usize, version: u8) -> IpAddr {
    if version == 4 { format!("10.92.0.{i}") } else { format!("fd92::{i}") }.parse().unwrap()
}

/// Runs a shell script and returns what it printed.
pub(crate) fn sh(script: &str) -> String {
    let output = Command::new("sh").args(["-c", script]).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
