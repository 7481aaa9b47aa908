//! The rights of a local node. The tests only read them.

use std::path::Path;

use squall_testkit::has;

use crate::squall::{Folder, SQUALL, ended};

const SYS_TIME: u64 = 1 << 25;
const NET_ADMIN: u64 = 1 << 12;

/// The default capabilities of a Docker container.
const OF_CONTAINER: u64 = 0xa804_25fb;

/// Prints a process's capabilities, its devices, and the settings of the machine that it could change.
const SCRIPT: &str = r#"
    echo "capabilities $(sed -n 's/^CapEff:\t//p' /proc/self/status)"
    echo devices /dev/* .
    for path in /proc/sys/kernel/panic /proc/sys/vm/swappiness /proc/sysrq-trigger /sys/kernel /sys/fs/cgroup; do
        if test -w $path; then echo "writable $path"; fi
    done
"#;

/// A target whose one process runs a script and then sleeps.
fn target(script: &str, keys: &str) -> Folder {
    let folder = Folder::new();
    folder.write("node.sh", script);
    let client = r#"client = { op-sets = ["echo"], argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/'] }"#;
    let commands = r#"argv = ["sh", "-ec", ". {folder}/node.sh; exec sleep 1000"]"#;
    folder.write("node.toml", format!("nodes = 1\n{client}\n[[process]]\nname = 'node'\n{commands}\n{keys}"));
    folder
}

/// The output of the script, which also runs as the process's `init`.
fn seen(keys: &str, is_root: bool) -> String {
    let folder = target(SCRIPT, &format!("init = ['sh', '{{folder}}/node.sh']\n{keys}"));
    let mut command = if is_root { folder.command(SQUALL) } else { folder.unprivileged(folder.own_squall()) };
    let said = ended(command.args("test -q -t node.toml --time-limit 1s --rate 50".split(' ')));
    assert!(matches!(said.code, 0 | 2), "{said:#?}");
    folder.run().text("nodes/n1/node.log")
}

fn capabilities(log: &str) -> Vec<u64> {
    let masks =
        log.lines().filter_map(|line| u64::from_str_radix(line.strip_prefix("capabilities ")?, 16).ok());
    Some(Vec::from_iter(masks)).filter(|masks| !masks.is_empty()).expect(log)
}

/// Regression: under root, a node was the machine's root, and one of them set the machine's clock.
#[test]
fn a_node_has_at_most_the_rights_of_a_container() {
    for is_root in [true, false] {
        let log = seen("", is_root);
        assert!(capabilities(&log).iter().all(|mask| mask & !OF_CONTAINER == 0), "{log}");
        assert!(!log.contains("writable"), "{log}");
        let known = "devices . fd full fuse null ptmx pts random shm stderr stdin stdout tty urandom zero";
        let devices = log.lines().find(|line| line.starts_with("devices")).unwrap().replace("/dev/", "");
        assert!(devices.contains("urandom") && devices.split(' ').all(|it| known.contains(it)), "{log}");
    }
}

#[test]
fn a_process_can_ask_for_more_rights_by_name() {
    let device = ["/dev/kmsg", "/dev/console"].into_iter().find(|device| Path::new(device).exists());
    let log = seen(&format!("capabilities = ['NET_ADMIN']\ndevices = {:?}", Vec::from_iter(device)), true);
    assert!(capabilities(&log).iter().all(|mask| mask & (NET_ADMIN | SYS_TIME) == NET_ADMIN), "{log}");
    assert!(log.contains(device.unwrap_or_default()), "{log}");
    let said = target("", "capabilities = ['NET_ADMN']").squall_once("test -t node.toml --dry-run").code(254);
    assert!(said.stderr.contains("NET_ADMIN"), "{said:#?}");
}

#[test]
fn the_error_of_a_denied_start_says_how_to_ask() {
    if has(&["ip"]) {
        let folder = target("ip link set lo mtu 1500", "[ready]\ntcp = 7000");
        let said = folder.squall_once("test -q -t node.toml --time-limit 1s").code(4);
        assert!(said.stderr.contains(r#"capabilities = ["NET_ADMIN"]"#), "{said:#?}");
    }
}
