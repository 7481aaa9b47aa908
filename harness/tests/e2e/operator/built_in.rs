//! The procedures of the built-in targets, which take minutes and run at night. PROCEDURES.md lists the ones
//! whose upgrade is tested with only one version.

use squall_testkit::{has, has_file, runs_long_tests};

use super::plays;
use crate::squall::{Folder, ZOOKEEPER_JAR};
use crate::versions::cached_or_skip;

/// For a long test: the programs of a version that `known-bugs/install` has installed.
pub(super) fn installed_or_skip(version: &str) -> Option<String> {
    Some(cached_or_skip(&[format!("{version}/bin")])?.remove(0).display().to_string())
}

/// Lets a cluster of three grow, and then plays the other procedures.
fn plays_all(folder: &Folder, args: &str, seconds: u32, others: &[&str]) {
    let faults = [&["membership", "membership@n1", "replace@n2"], others].concat();
    plays(folder, &format!("{args} --members 3 --nodes 4 --time-limit {seconds}s"), &faults);
}

#[test]
fn etcd_follows_its_procedures() {
    let Some(old) = installed_or_skip("etcd-3.4.3").filter(|_| has_file("/usr/bin/etcd")) else { return };
    plays_all(&Folder::new(), &format!("-t etcd -w set --versions {old},/usr/bin"), 50, &["upgrade"]);
}

#[test]
fn zookeeper_follows_its_procedures() {
    if runs_long_tests() && has(&["java"]) && has_file(ZOOKEEPER_JAR) {
        plays_all(
            &Folder::new(),
            &format!("-t zookeeper -w set --versions {ZOOKEEPER_JAR},{ZOOKEEPER_JAR}"),
            40,
            &["upgrade"],
        );
    }
}

#[test]
fn nats_follows_its_procedures() {
    let Some((old, new)) = installed_or_skip("nats-2.12.1").zip(installed_or_skip("nats-2.15.1")) else {
        return;
    };
    let args = format!("-t nats -w set --versions {old},{new} --members 3 --nodes 4 --time-limit 50s");
    plays(&Folder::new(), &args, &["membership", "membership@n1", "replace@n2", "upgrade", "leader"]);
}

#[test]
fn redis_cluster_follows_its_procedures() {
    let Some((old, new)) = installed_or_skip("redis-7.0.12").zip(installed_or_skip("redis-7.2.11")) else {
        return;
    };
    plays_all(
        &Folder::new(),
        &format!("-t redis-cluster -w set --versions {old},{new}"),
        90,
        &["leader", "upgrade"],
    );
}

/// Regression test: the new node never joined if its predecessor's removal had interrupted a reshard.
#[test]
fn a_node_joins_a_redis_cluster_that_has_an_open_slot() {
    if !(runs_long_tests() && has(&["redis-server", "redis-cli"])) {
        return;
    }
    let open_slot = r#"[[members.remove]]
run = ["sh", "-ec", """
set -- $(redis-cli -h {ip} -p 7001 cluster nodes |
    awk '/master/ && NF > 8 { split($2, at, /[:@]/); split($9, slots, /-/); print $1, at[1], at[2], slots[1] }')
redis-cli -e -h $2 -p $3 cluster setslot $4 migrating $5"""]
"#;
    let folder = Folder::new();
    let target = include_str!("../../../../targets/systems/redis-cluster.toml");
    folder.write("open.toml", format!("{target}\n{open_slot}"));
    plays(&folder, "-t open.toml -w set --time-limit 15s", &["replace@n2"]);
}

#[test]
fn rabbitmq_follows_its_procedures() {
    let Some((old, new)) = installed_or_skip("rabbitmq-4.1.3").zip(installed_or_skip("rabbitmq-4.2.5"))
    else {
        return;
    };
    // Each step starts an Erlang VM, so a busy machine does not get through all procedures in one run.
    let args = format!("-t rabbitmq -w queue --versions {old},{new}");
    plays_all(&Folder::new(), &args, 180, &[]);
    plays(&Folder::new(), &format!("{args} --nodes 3 --time-limit 20s"), &["upgrade"]);
}

#[test]
fn mongodb_follows_its_procedures() {
    let Some((old, new)) = installed_or_skip("mongodb-7.0.34").zip(installed_or_skip("mongodb-8.0.23"))
    else {
        return;
    };
    plays_all(
        &Folder::new(),
        &format!("-t mongodb -w set --versions {old},{new}"),
        60,
        &["leader", "upgrade"],
    );
}

#[test]
fn galera_follows_its_procedures() {
    if runs_long_tests() && has(&["mariadbd", "rsync"]) && has_file("/usr/lib/galera/libgalera_smm.so") {
        // With the file's short time-outs, a busy machine breaks the first state transfer, which disables the donor.
        let folder = Folder::new();
        let target = include_str!("../../../../targets/systems/galera.toml");
        let short = "evs.suspect_timeout=PT2S;evs.inactive_timeout=PT5S";
        assert!(target.contains(short));
        folder.write(
            "patient.toml",
            target.replace(short, "evs.suspect_timeout=PT15S;evs.inactive_timeout=PT30S"),
        );
        plays_all(
            &folder,
            "-t patient.toml -w set -o sync-wait=7 --versions /usr/sbin,/usr/sbin",
            120,
            &["upgrade"],
        );
    }
}
