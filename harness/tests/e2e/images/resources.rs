//! The disks and the memory of nodes, and the faults that may reach them.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use nix::sys::statfs::{EXT4_SUPER_MAGIC, statfs};
use serde_json::json;
use squall_testkit::{has, has_fuse, skip};

use super::builder::Images;
use crate::squall::until;

const CLIENT: &str = r#"{op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}"#;

/// A compose file with these services, which can merge `*sh` to run a script.
fn stack(services: &str) -> Images {
    let images = Images::new();
    let config =
        json!({"Entrypoint": ["/bin/sh", "-ec"], "Cmd": ["exec sleep 600"], "Env": ["PATH=/usr/bin:/bin"]});
    images.build("sh", &["/bin/sh", "sleep", "sync"], &[], &config);
    let service = "{image: ./sh.tar, healthcheck: {test: 'true'}}";
    let text = format!("x-squall: {{client: {CLIENT}}}\nx-sh: &sh {service}\nservices:{services}");
    images.folder.write("compose.yaml", text);
    images
}

/// Writes a schedule that injects these faults, one each second.
fn schedule(images: &Images, faults: &[&str]) {
    let steps = faults.iter().zip(1..);
    let steps =
        steps.map(|(fault, at)| format!("[[step]]\nat = '{at}s'\nfor = '200ms'\nfault = '{fault}'\n"));
    images.folder.write("faults.toml", String::from_iter(steps));
}

/// A storage engine that tries its reads and writes without waiting. It is ready when none was refused.
const ENGINE: &str = r#"
nodes = 1
ready = { tcp = 7000 }
client = { op-sets = ["echo"], argv = ["sed", "-u", 's/"f":"echo"/"type":"ok"/'] }
[[process]]
name = "engine"
argv = ["/usr/bin/python3", "-c", """
import contextlib, mmap, os, socket, time
file, page = os.open("table", os.O_RDWR | os.O_CREAT), mmap.mmap(-1, 4096)
os.write(file, page)
os.fsync(file)
with contextlib.suppress(BlockingIOError):
    os.preadv(file, [page], 0, os.RWF_NOWAIT)
print("on", [line.split()[2] for line in open("/proc/mounts") if " /run/data " in line][-1], flush=True)
listener = socket.create_server(("", 7000))
time.sleep(600)
"""]
"#;

/// Regression: data directories were a tmpfs, where `RWF_NOWAIT` fails with EOPNOTSUPP.
#[test]
fn reads_without_waiting_work_in_every_kind_of_data_directory() {
    if !has(&["/usr/bin/python3"]) || !has_fuse() {
        return;
    }
    let images = Images::new();
    images.folder.write("engine.toml", ENGINE);
    let deterministic = cfg!(target_arch = "x86_64").then_some(" --deterministic");
    for flag in ["", " --fuse"].into_iter().chain(deterministic) {
        images.squall(&format!("test -t engine.toml -w echo --time-limit 1s{flag}")).code(0);
    }
}

#[test]
fn data_is_on_the_disk_until_squall_is_killed() {
    let images = Images::new();
    if !has(&["/usr/bin/python3"]) {
        return;
    } else if statfs(images.scratch()).unwrap().filesystem_type() != EXT4_SUPER_MAGIC {
        return skip("/var/tmp is not on ext4");
    }
    images.folder.write("engine.toml", ENGINE);
    let squall = images.folder.unprivileged(images.folder.own_squall());
    let mut squall =
        images.with_cache(squall, "test -t engine.toml -w echo --time-limit 10m").spawn().unwrap();
    let has_started = || images.folder.runs().iter().any(|run| run.holds("nodes/n1/engine.log", "on ext4"));
    until("the engine on ext4", || has_started().then_some(()));
    let parent = images.scratch().join("squall/data");
    let (cell, mine) = (fs::read_dir(&parent).unwrap().flatten().next().unwrap(), parent.join("mine"));
    let owner = cell.metadata().unwrap();
    assert_eq!(owner.mode() & 0o777, 0o700);
    fs::create_dir(&mine).unwrap();
    std::os::unix::fs::chown(&mine, Some(owner.uid()), Some(owner.gid())).unwrap();
    squall.kill().unwrap();
    squall.wait().unwrap();
    until("the removal of the data", || (!cell.path().exists()).then_some(()));
    assert!(mine.exists());
}

/// The service doubles a text to 64 MiB. It never becomes healthy, so the start waits for its end.
const LEAK: &str = "
  cache:
    <<: *sh
    command: ['x=x; while [ $${#x} -lt 60000000 ]; do x=$$x$$x; done; sleep 600']
    healthcheck: {test: 'false'}
    deploy: {resources: {limits: {memory: 32m}}}";

/// Regression: the limit was not applied, so a leak went unnoticed.
#[test]
fn a_leak_beyond_the_memory_limit_is_killed_without_root() {
    let said = stack(LEAK).squall_unprivileged("test -t compose.yaml -w echo --time-limit 1s").code(4);
    assert!(said.stderr.contains("ended by SIGKILL") && said.stderr.contains("out of memory"), "{said:#?}");
}

/// Once `reader` was restarted, `writer` saves three files in different ways. Its next start lists those with content.
const SHARED: &str = "
  writer:
    <<: *sh
    volumes: [data:/data]
    command:
      - |
        for file in /data/*; do [ ! -s $$file ] || echo kept $$file; done
        [ ! -e /tmp/.pid ] || exec sleep 600
        until [ -e /data/restarted ]; do sleep 0.05; done
        echo > /data/by-sync; sync; echo > /data/by-fsync; sync /data/by-fsync; echo > /data/unsynced
        : > /tmp/.pid; echo written; exec sleep 600
  other: {<<: *sh}
  reader:
    <<: *sh
    volumes: [data:/data]
    command: ['[ ! -e /tmp/.pid ] || : > /data/restarted; : > /tmp/.pid; exec sleep 600']
    healthcheck: {test: test -e /tmp/.pid}
volumes: {data: {}}";

/// Regression: a power failure lost nothing in a volume that two services mount.
#[test]
fn a_power_failure_reaches_a_shared_volume_and_all_who_mount_it() {
    if !has_fuse() {
        return;
    }
    let images = stack(SHARED);
    images.folder.write(
        "faults.toml",
        "[[step]]\nat = '0s'\nfor = '100ms'\nfault = 'power:lost@reader'\n\
         [[step]]\nwhen = 'log:written'\nfor = '100ms'\nfault = 'power:lost@writer'\n",
    );
    // In virtual time the writer has its turn on any machine.
    let flag = if cfg!(target_arch = "x86_64") { " --deterministic" } else { "" };
    images
        .squall(&format!("test -t compose.yaml -w echo --schedule faults.toml --time-limit 5s{flag}"))
        .code(0);
    let run = images.folder.latest();
    assert_eq!(run.text("nodes/writer/writer.log"), "written\nkept /data/by-fsync\nkept /data/by-sync\n");
    let faults = run.faults();
    // The volume had nothing to lose at the first failure.
    assert_eq!(faults.first().unwrap().nodes, ["reader"]);
    assert_eq!(faults.last().unwrap().nodes, ["writer", "reader"]);
}

const LABELLED: &str = "
  store: {<<: *sh, labels: {com.antithesis.exclude_from_faults: 'kill,stop'}}
  proxy: {<<: *sh, labels: {com.antithesis.exclude_from_faults: network}}
  app: {<<: *sh}";

/// Regression: a label that listed some faults spared its service from all.
#[test]
fn a_label_exempts_a_service_only_from_the_faults_that_it_lists() {
    let images = stack(LABELLED);
    schedule(&images, &["kill:all", "partition:app", "pause:all"]);
    images
        .squall("test -t compose.yaml -w echo --schedule faults.toml --time-limit 5s --accept fault")
        .code(0);
    let faults = images.folder.latest().faults();
    let hit = |kind: &str| faults.iter().find(|event| event.fault == kind).unwrap().nodes.join(" ");
    assert_eq!(["kill", "partition", "pause"].map(hit), ["app proxy", "app store", "app store proxy"]);
    for fault in ["kill:store", "term:store", "power@store", "partition:proxy"] {
        let said = images.squall(&format!("test -t compose.yaml -w echo --dry-run -n {fault}")).code(254);
        assert!(said.stderr.contains("a label exempts"), "{said:#?}");
    }
}
