//! The flags of a test. The command line and its help, `squall.toml`, and a [`TestSpec`] as flags or TOML all come from
//! this table.

use std::path::PathBuf;
use std::time::Duration;

use squall_checkers::history::DoubtName;
use squall_checkers::history::pauses::Choice;
use squall_results::seed_hex;
use squall_targets::cluster::ssh::Via;
use squall_targets::systems::maelstrom;
use squall_workloads::interpreter::Branch;

use self::Group::{Clients, Debugging, Maelstrom, Nodes, Running, System, Verdict};
use super::flag::{Field, Flag, Group, Syntax, field, utf8};
use super::values::{
    format_duration, format_size, parse_availability, parse_bug, parse_cap, parse_count, parse_duration,
    parse_duration_or_zero, parse_rate, parse_seconds, parse_seed,
};
use super::{Faults, Network, TestSpec, branch};

const TEXT: Syntax<String> = Syntax(|text| utf8(text).map(Into::into), String::clone);
const PATH: Syntax<PathBuf> = Syntax(
    |path| if path.is_empty() { Err("must not be empty".to_owned()) } else { Ok(path.into()) },
    |path| path.display().to_string(),
);
const SWITCH: Syntax<bool> =
    Syntax(|text| utf8(text)?.parse().map_err(|_| "must be true or false".to_owned()), bool::to_string);
const TIME: Syntax<Duration> = Syntax(|text| parse_duration(utf8(text)?), |&time| format_duration(time));
const TIME_OR_ZERO: Syntax<Duration> = Syntax(|text| parse_duration_or_zero(utf8(text)?), TIME.1);
const SECONDS: Syntax<Duration> = Syntax(|text| parse_seconds(utf8(text)?), TIME.1);
const COUNT: Syntax<u32> = Syntax(|text| parse_count(utf8(text)?), u32::to_string);
const RATE: Syntax<f64> = Syntax(|text| parse_rate(utf8(text)?), f64::to_string);
const SHARE: Syntax<f64> = Syntax(
    |text| parse_availability(utf8(text)?),
    |&share| if share < 1.0 { share.to_string() } else { "total".to_owned() },
);
const SIZE: Syntax<u64> = Syntax(|text| parse_cap(utf8(text)?), |&bytes| format_size(bytes));
const SEED: Syntax<u64> = Syntax(|text| parse_seed(utf8(text)?), |&seed| seed_hex(seed));
const BUG: Syntax<String> = Syntax(|text| parse_bug(utf8(text)?), String::clone);
const PAUSE: Syntax<String> = Syntax(|text| utf8(text)?.parse::<Choice>().and(TEXT.0(text)), String::clone);
const DOUBT: Syntax<DoubtName> = Syntax(
    |text| utf8(text)?.parse::<DoubtName>().map_err(|unknown| unknown.to_string()),
    DoubtName::to_string,
);
const BRANCH: Syntax<Branch> = Syntax(|text| branch::parse(utf8(text)?), branch::format);
const VIA: Syntax<Via> = Syntax(|text| utf8(text)?.parse(), Via::to_string);
const NETWORK: Syntax<Network> =
    Syntax(|text| Network::parse(utf8(text)?), |network| network.name().to_owned());
const IS_SSH: Syntax<bool> = Syntax(
    |text| {
        if text == "local" || text == "ssh" {
            Ok(text == "ssh")
        } else {
            Err("must be local or ssh".to_owned())
        }
    },
    |&is_ssh| if is_ssh { "ssh" } else { "local" }.to_owned(),
);

/// The field of a flag that chooses this source of faults, and so replaces the other two.
macro_rules! faults {
    ($source:ident, $syntax:expr) => {
        Field {
            set: |spec, text| $syntax.0(text).map(|value| spec.faults = Faults::$source(value)),
            get: |spec| {
                if let Faults::$source(value) = &spec.faults { vec![$syntax.1(value)] } else { vec![] }
            },
        }
    };
}

/// The field of a flag that is short for `-o`, and is written in that form.
macro_rules! option {
    ($key:literal) => {
        Field { set: |spec, text| add_option(spec, $key, utf8(text)?), get: |_| Vec::new() }
    };
}

fn add_option(spec: &mut TestSpec, key: &str, value: &str) -> Result<(), String> {
    if key == "bin" {
        maelstrom::NAME.clone_into(&mut spec.target);
    }
    spec.options.push(format!("{key}={value}"));
    Ok(())
}

/// All flags, in the order of the command lines that runs record. Each has its help on the lines below it.
#[rustfmt::skip]
pub(crate) static FLAGS: &[Flag] = &[
    Flag::new(System, "target", "NAME|FILE", field!(target, TEXT)).short('t').help(
        "System to test: a name of `squall list targets`, or a file that describes it (`squall explain etcd` prints \
         one)"),
    Flag::new(Clients, "workload", "NAME", field!(workload, TEXT)).short('w').help(
        "Operations that clients run: see `squall list workloads`. By default the one that shows the bug of --bug, \
         else `register`, else the first that the target can serve"),
    Flag::new(Clients, "test", "PROGRAM", field!(test, TEXT)).help(
        "Test program with your own actions and rules, as a file or a command: see `squall new test`"),
    Flag::new(Clients, "actions", "NAME[=WEIGHT],..", field!(actions, TEXT)).help(
        "Actions of the test program that clients perform, instead of all; `swarm` lets the seed choose the mix. For \
         a register, its operations: read,write leaves out cas and delete"),
    Flag::new(Group::Faults, "nemesis", "NAME[:SPEC],..", faults!(List, TEXT)).short('n').help(
        "Faults to inject, separated by commas: see `squall list nemeses`. `swarm` lets the seed choose, `recipe` \
         triggers the bug of --bug"),
    Flag::new(Group::Faults, "schedule", "FILE", faults!(File, PATH)).help(
        "Read the fault schedule from a TOML file instead of -n: see `squall explain schedules`"),
    Flag::new(Group::Faults, "replay", "RUN", faults!(Replay, TEXT)).without_variable().help(
        "Repeat a stored run (`latest`, the beginning of its id, or its folder) with the same faults at the same \
         times; flags given here override the run's"),
    Flag::new(Running, "running", "FILE|PROJECT|HOST:PORT,..", field!(running, TEXT)).help(
        "Test an already running cluster, given by its file, its compose file or project, or its client addresses. \
         Squall starts and stops nothing there except as --allow permits: see `squall explain running`"),
    Flag::new(Nodes, "env", "local|ssh", field!(environment.ssh, IS_SSH)).help(
        "Environment of the nodes: `local` (namespaces on this machine, removed when the run ends), or `ssh`"),
    Flag::new(Nodes, "nodes", "N|HOST,..", field!(environment.nodes, TEXT)).alias("node-count").help(
        "Number of local nodes (1 to 100, 5 by default); or the ssh nodes, each as [user@]host[:port][/ip]. Give the \
         ip if the other nodes reach the node at a different address than ssh does. Nodes are named n1, n2 …"),
    Flag::new(Nodes, "network", "MECHANISM", field!(environment.network, NETWORK)).help(
        "Mechanism of network faults between local nodes: `switch` (in user space, the default), or `kernel` \
         (nftables, iptables and tc, as on other machines)"),
    Flag::new(Group::Machines, "via", "COMMAND", field!(environment.via, VIA)).help(
        "Command that reaches a node instead of ssh, such as 'docker exec -i {node}' or 'kubectl exec -i {node} --'"),
    Flag::switch(Group::Machines, "sudo", field!(environment.sudo, SWITCH)).help(
        "Use sudo on ssh nodes where the user is not root"),
    Flag::switch(Group::Machines, "keep", field!(environment.keep, SWITCH)).help(
        "Leave the data and logs of the run on the ssh nodes"),
    Flag::new(Group::Machines, "ssh-option", "KEY=VALUE", field!(environment.ssh_options, TEXT)).repeated().help(
        "Option for ssh, as in its configuration file: `IdentityFile=key`"),
    Flag::new(Group::Machines, "ssh-config", "FILE", field!(environment.ssh_config, PATH)).help(
        "Configuration file for ssh, instead of ~/.ssh/config"),
    Flag::new(Group::Machines, "ssh-dir", "DIR", field!(environment.ssh_dir, PATH)).help(
        "Folder on ssh nodes in which squall creates its working folder"),
    Flag::new(Group::Machines, "agent", "FILE", field!(environment.agent, PATH)).help(
        "squall binary to copy to ssh nodes, if the running binary does not work there"),
    Flag::new(Clients, "concurrency", "N|Nn", field!(concurrency, TEXT)).short('c').help(
        "Number of clients; `2n` is twice the number of nodes"),
    Flag::new(Clients, "rate", "HZ", field!(rate, RATE)).short('r').help(
        "Operations per second over all clients; 0 for as many as they can. By default 300, and less for a set in a \
         test of more than 30 minutes"),
    Flag::new(Clients, "time-limit", "TIME", field!(time_limit, SECONDS)).help(
        "Run time of the clients, without start-up, healing and final reads"),
    Flag::new(Group::Faults, "interval", "TIME", field!(interval, SECONDS)).alias("nemesis-interval").help(
        "Mean time between a nemesis' fault and its healing, and from there to the next fault"),
    Flag::new(Clients, "op-timeout", "TIME", field!(op_timeout, TIME)).help(
        "Time-out of one operation; its outcome is then unknown"),
    Flag::new(Clients, "ops-per-key", "N", field!(ops_per_key, COUNT)).help(
        "Operations per key; then a new key takes its place"),
    Flag::new(Clients, "value-size", "SIZE", field!(value_size, SIZE)).help(
        "Give the store texts of this size, such as 48KiB, in place of the numbers that registers, queues and logs \
         hold. With 0 it gets numbers, also in a hunt"),
    Flag::new(System, "bug", "NAME,..", field!(bugs, BUG)).list().help(
        "Switch on a bug of the reference KV: see `squall list bugs`"),
    Flag::new(Running, "allow", "NAME,..", field!(allow, TEXT)).list().help(
        "Faults that may be injected into an already running cluster; none without it"),
    Flag::switch(Clients, "sticky", field!(sticky, SWITCH)).help(
        "Keep each client on its node. By default a client moves on to the next node when its node does not answer"),
    Flag::new(System, "option", "KEY=VALUE", field!(options, TEXT)).short('o').repeated().help(
        "Option of the target: see `squall explain TARGET`"),
    Flag::new(System, "driver", "NAME", option!("driver")).without_variable().help(
        "Built-in client for the services of a compose file, such as `etcd`. Short for `-o driver=NAME`"),
    Flag::new(System, "versions", "OLD,NEW,..", option!("versions")).without_variable().help(
        "Versions for `-n upgrade`, the oldest first: folders of programs, or images. Short for `-o versions=…`"),
    Flag::new(Nodes, "members", "N", option!("members")).without_variable().help(
        "Number of nodes that form the cluster at first; `membership` adds the others. Short for `-o members=N`"),
    Flag::new(System, "file", "FILE", option!("compose-file")).short('f').repeated().help(
        "Compose file to merge into that of -t; without -t, the first one is the target. Short for `-o \
         compose-file=FILE`"),
    Flag::new(System, "profile", "NAME", option!("profile")).repeated().help(
        "Also start the services with this profile of the compose file. Short for `-o profile=NAME`"),
    Flag::new(System, "env-file", "FILE", option!("env-file")).repeated().help(
        "Read the variables of the compose file from this file instead of .env. Short for `-o env-file=FILE`"),
    Flag::new(Maelstrom, "bin", "FILE", option!("bin")).without_variable().help(
        "Program of a node; short for `-t maelstrom -o bin=FILE`"),
    Flag::new(Maelstrom, "latency", "MS", option!("latency")).without_variable().help(
        "Mean delay of a message between servers, in milliseconds"),
    Flag::new(Maelstrom, "latency-dist", "NAME", option!("latency-dist")).without_variable().help(
        "Distribution of that delay: constant (the default), uniform or exponential"),
    Flag::new(Maelstrom, "topology", "NAME", option!("topology")).without_variable().help(
        "Neighbours that `broadcast` suggests: grid (the default), line, total, tree2, tree3 or tree4"),
    Flag::new(Verdict, "model", "NAME", field!(model, TEXT)).help(
        "Model to judge the run by, such as `snapshot-isolation`, instead of what the target promises: see `squall \
         list models`. Or a program of your own that specifies the object"),
    Flag::new(Verdict, "checker", "PROGRAM", field!(checkers, TEXT)).repeated().help(
        "Program of your own that reads the history and names anomalies, in addition to the workload's checkers"),
    Flag::new(Maelstrom, "consistency-models", "NAME,..", field!(consistency_models, TEXT)).without_variable().help(
        "Isolation levels to judge transactions by, with the meaning that their names have in Maelstrom"),
    Flag::new(Verdict, "availability", "SHARE", field!(availability, SHARE)).help(
        "Share of the operations that must succeed, from 0 to 1, or `total`. Below it the run is invalid"),
    Flag::switch(Verdict, "keep-going", field!(keep_going, SWITCH)).help(
        "Continue after the first violation"),
    Flag::new(Verdict, "recover-within", "TIME", field!(recover_within, TIME)).help(
        "Time in which the cluster must recover after the last fault. By default it is half of the time in which the \
         target must start, which is 30 s for most targets"),
    Flag::new(Verdict, "eventually-within", "TIME", field!(eventually_within, TIME_OR_ZERO)).help(
        "Time for which the final reads are repeated while data is missing that the system promises only eventually, \
         such as an element of a queue. By default the target decides, which is 60 s for most targets"),
    Flag::switch(Verdict, "allow-unrecovered", field!(allow_unrecovered, SWITCH)).help(
        "Accept it if a node or the cluster has not recovered in that time. Without it the run is invalid"),
    Flag::new(Verdict, "accept", "DOUBT", field!(accept, DOUBT)).repeated().help(
        "Doubt that does not make the verdict unknown, such as `errors:order`: a run names its doubts. A short hunt \
         may accept `inconclusive`"),
    Flag::switch(Group::Faults, "points", field!(points, SWITCH)).help(
        "Record the crash points that the nodes reach: `squall points` lists them"),
    Flag::switch(Group::Faults, "fuse", field!(fuse, SWITCH)).help(
        "Keep the nodes' data on the file system for disk faults, even if no fault of this run needs it"),
    Flag::switch(Debugging, "pcap", field!(pcap, SWITCH)).help(
        "Capture the packets between local nodes in packets.pcapng, for Wireshark"),
    Flag::new(Debugging, "data-cap", "SIZE", field!(data_cap, SIZE)).help(
        "Maximum total size of the node data that an invalid run keeps; 0 keeps none"),
    Flag::switch(Debugging, "deterministic", field!(deterministic, SWITCH)).help(
        "Run one thread at a time, in virtual time, so that the same seed gives the same history: see `squall \
         explain deterministic`"),
    Flag::new(Debugging, "pauses", "WHERE,..", field!(pauses, PAUSE)).list().help(
        "With --deterministic, pause threads between instructions to find races: `all`, `none`, the name of a program \
         or library, or a point such as libdb.so+0x1a2b. The prefix `after-sync:` pauses only commits. A hunt \
         chooses by itself"),
    Flag::new(Debugging, "branch", "TIME:HEX", field!(branches, BRANCH)).repeated().help(
        "With --deterministic, keep the history up to this time, and go on with this further seed"),
    Flag::new(Debugging, "calm-from", "TIME", field!(calm_from, TIME_OR_ZERO)).help(
        "Begin no fault and no pause from this time on. Faults in force end as planned"),
    Flag::new(Debugging, "seed", "HEX", field!(seed, SEED)).help(
        "Seed of all random choices, in hexadecimal. Each run prints its own"),
];
