//! Round trips of a [`TestSpec`] through flags and TOML.

use std::time::Duration;

use super::*;

/// Every flag but those that choose the faults, in the order in which they are written. No value is the default.
const ALL_FLAGS: &str = "--running db1:1,db2:1 --env ssh --nodes db1,db2 --network kernel --via x_{node} \
    --sudo --keep \
    --ssh-option Port=23 --ssh-option User=me --ssh-config config --ssh-dir /srv --agent bin/squall --concurrency 3n \
    --rate 0.5 --time-limit 1m30s --interval 1s500ms --op-timeout 100ms --ops-per-key 7 --value-size 4KiB \
    --bug a,b --allow kill,pause \
    --sticky -o design=raft -o flag=--a=b,c --model causal --checker c.py --consistency-models serializable \
    --availability 0.9 \
    --keep-going --recover-within 8s --eventually-within 0s \
    --allow-unrecovered --accept errors:order --accept exit --points --fuse --pcap --data-cap 3GiB --deterministic \
    --pauses db,libc++.so+0x1a --branch 1s:000000aa --branch 2s500ms:000000bb --calm-from 3s \
    --seed 7f3a91c2";

/// Maelstrom's flags, which are read but never written.
pub(crate) const MAELSTROM_FLAGS: &str = "-w broadcast --bin ./node --node-count 25 --time-limit 20 --latency 100 \
    --latency-dist uniform --topology tree4 --availability total --nemesis partition --nemesis-interval 3";

/// Command lines that together use every flag.
pub(crate) fn command_lines() -> Vec<Vec<String>> {
    let faults = ["-n partition:halves,kill", "--schedule storm.toml", "--replay 7f3a"];
    let all = faults.map(|faults| format!("-t etcd -w set --test t.py --actions a=2,b {faults} {ALL_FLAGS}"));
    let few = ["-t refkv -n none", "-t refkv -n none --nodes 5", "-t refkv -n none --running db1:1"]
        .map(String::from);
    all.iter().chain(&few).map(|line| line.split(' ').map(String::from).collect()).collect()
}

#[test]
fn a_spec_survives_flags_and_toml() {
    for words in command_lines() {
        let spec = TestSpec::from_flags(&words).unwrap();
        assert_eq!(spec.flags(), words);
        assert_eq!(TestSpec::from_toml(&spec.to_toml()).unwrap(), spec, "{}", spec.to_toml());
    }
}

#[test]
fn each_builder_method_sets_the_flag_of_its_name() {
    let spec =
        TestSpec::new("etcd").workload("set").schedule("a.toml").nemesis("kill").nodes(3).concurrency(4);
    let [one, two, three] = [1, 2, 3].map(Duration::from_secs);
    let spec = spec
        .rate(0.0)
        .time_limit(one)
        .interval(two)
        .op_timeout(three)
        .seed(255)
        .option("a", 1)
        .model("causal");
    let flags = "-t etcd -w set -n kill --nodes 3 --concurrency 4 --rate 0 --time-limit 1s --interval 2s \
                 --op-timeout 3s -o a=1 --model causal --seed 000000ff";
    assert_eq!(spec.flags().join(" "), flags);
    assert_eq!(TestSpec::from_flags(spec.flags()).unwrap(), spec);
    assert_eq!(TestSpec::default().schedule("a.toml").flags(), ["-t", "refkv", "--schedule", "a.toml"]);
}

#[test]
fn other_spellings_are_read() {
    let spec = TestSpec::default().nodes(3).concurrency(9).rate(2.5).option("a", "b=c");
    assert_eq!(TestSpec::from_flags(["--nodes=3", "-c", "9", "-r", "2.5", "--option=a=b=c"]).unwrap(), spec);
    let toml = "nodes = 3\nconcurrency = 9\nrate = 2.5\noption = [\"a=b=c\"]\nsticky = false";
    assert_eq!(TestSpec::from_toml(toml).unwrap(), spec);
    assert_eq!(TestSpec::from_flags(["--bug", "hints-forgotten"]).unwrap().bugs, ["sloppy-forgets-hints"]);
}

#[test]
fn flags_of_maelstrom_are_written_as_those_of_squall() {
    assert_eq!(
        TestSpec::from_flags(MAELSTROM_FLAGS.split(' ')).unwrap().flags().join(" "),
        "-t maelstrom -w broadcast -n partition --nodes 25 --time-limit 20s --interval 3s -o bin=./node \
         -o latency=100 -o latency-dist=uniform -o topology=tree4 --availability total"
    );
}

#[test]
fn the_first_compose_file_is_the_target_unless_there_is_one() {
    for (flags, written) in [
        ("-f a.yaml -f b.yaml --profile p", "-t a.yaml -n none -o compose-file=b.yaml -o profile=p"),
        ("-f b.yaml -t a.yaml --env-file e", "-t a.yaml -n none -o compose-file=b.yaml -o env-file=e"),
        ("-f a.yaml", "-t a.yaml -n none -o compose-file=a.yaml"),
    ] {
        assert_eq!(TestSpec::from_flags(flags.split(' ')).unwrap().flags().join(" "), written);
    }
    assert_eq!(TestSpec::from_flags(["--running", "a.yaml", "-f", "b.yaml"]).unwrap().target, "");
}

#[test]
fn a_running_cluster_has_no_default_target() {
    let spec = TestSpec::from_flags(["--running", "cluster.toml"]).unwrap();
    assert_eq!(spec.target, "");
    assert_eq!(TestSpec::from_flags(spec.flags()).unwrap(), spec);
    assert_eq!(TestSpec::from_toml("").unwrap(), TestSpec::default());
}

#[test]
fn the_recorded_command_line_lacks_the_seed_and_the_default_number_of_nodes() {
    assert_eq!(TestSpec::default().nodes(5).seed(1).command_line().join(" "), "squall test -t refkv -n none");
    assert_eq!(
        TestSpec::default().nodes(3).command_line().join(" "),
        "squall test -t refkv -n none --nodes 3"
    );
}

#[test]
fn a_mistake_names_its_flag() {
    for (flags, says) in [
        ("--workloda set", "did you mean `workload`"),
        ("--rate", "--rate needs a value"),
        ("--rate -1", "--rate -1: a rate is"),
        ("--time-limit soon", "--time-limit soon: "),
        ("--availability 99", "total, or a share from 0 to 1"),
        ("--ops-per-key 0", "--ops-per-key 0: must be a positive integer"),
        ("--env cloud", "local or ssh"),
        ("--sticky=yes", "true or false"),
        ("etcd", "etcd is not a flag"),
    ] {
        let error = TestSpec::from_flags(flags.split(' ')).unwrap_err().to_string();
        assert!(error.contains(says), "{flags}: {error}");
    }
    assert!(TestSpec::from_toml("nodes =").unwrap_err().to_string().contains("line 1"));
    assert!(TestSpec::from_toml("node = 3").unwrap_err().to_string().contains("did you mean `nodes`"));
}

#[test]
fn a_command_reaches_the_nodes_as_the_test_does() {
    let flags = ["--env", "ssh", "--nodes", "db1,db2:2222", "--sudo", "--ssh-config", "my config", "--keep"];
    assert_eq!(
        TestSpec::from_flags(flags).unwrap().environment.command(&["heal".to_owned()], Some("db2:2222")),
        "squall heal --env ssh --nodes db2:2222 --sudo --ssh-config 'my config'"
    );
}
