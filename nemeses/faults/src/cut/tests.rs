//! Black-box tests of network cuts, with real packets between network namespaces.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use super::super::testnet::{By, TestNet, address, by_both, sh, with_netfilter};
use super::*;

fn args(at: At, pairs: &[(usize, usize)], version: u8) -> Value {
    let pairs = pairs.iter().map(|&(from, to)| (address(from, version), address(to, version))).collect();
    serde_json::to_value(CutArgs { at, pairs, how: CutOptions::default() }).unwrap()
}

/// A `Cut` that uses the given filter instead of selecting one itself.
fn with(at: At, filter: impl Filter + 'static) -> Cut {
    let filter: Shared = Arc::new(Mutex::new(Box::new(filter)));
    Cut { filter: Some(Placed { at, network: None, filter }), ..Cut::default() }
}

/// Drops the packets from node 1 to node 2 and isolates node 3, checks that with real packets, and heals.
fn cut_and_heal(cut: &mut Cut, net: &TestNet, version: u8, by: &str) {
    let pairs = [(1, 2), (1, 3), (2, 3), (3, 1), (3, 2)];
    assert!(net.reaches(1, 2, version) && net.reaches(3, 2, version), "before, IPv{version}");
    let receipt = cut.inject(&args(At::Switch, &pairs, version), &[]).unwrap();
    assert!(receipt.confirmed, "{receipt:?}");
    assert_eq!(receipt.measured["by"], by);
    for (from, to) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        let expected = !pairs.contains(&(from, to));
        assert_eq!(net.reaches(from, to, version), expected, "{from} to {to}, IPv{version}");
    }
    let receipt = cut.heal(&[]).unwrap();
    assert!(receipt.confirmed, "{receipt:?}");
    assert_eq!(receipt.evidence, "5 packets dropped");
    assert_eq!(receipt.measured["directions_hit"], 5);
    assert!(net.reaches(1, 2, version) && net.reaches(3, 2, version), "after, IPv{version}");
    assert!(!cut.heal(&[]).unwrap().confirmed, "nothing is cut any more");
}

fn exactly_the_pairs_of_a_cut_are_dropped(by: By) {
    let net = TestNet::by(by, 3);
    let mut cut = net.cut();
    let name = if by == By::Switch { "switch" } else { "nft" };
    cut_and_heal(&mut cut, &net, 4, name);
    cut_and_heal(&mut cut, &net, 6, name);

    let idle = cut.inject(&args(At::Switch, &[(1, 2)], 4), &[]).unwrap();
    assert!(idle.confirmed);
    let receipt = cut.heal(&[]).unwrap();
    assert_eq!((receipt.confirmed, receipt.evidence.as_str()), (false, "no packet was dropped"));
}
by_both!(exactly_the_pairs_of_a_cut_are_dropped);

fn a_cut_goes_with_its_holder(by: By) {
    let net = TestNet::by(by, 2);
    let mut cut = net.cut();
    cut.inject(&args(At::Switch, &[(1, 2)], 4), &[]).unwrap();
    assert!(!net.reaches(1, 2, 4));
    drop(cut);
    assert!(net.reaches(1, 2, 4));
    assert!(by == By::Switch || sh("nft list tables").is_empty());
}
by_both!(a_cut_goes_with_its_holder);

/// Killing all processes of a node, or an out-of-memory kill, may also kill the `nft` process that owns the rules.
#[test]
fn a_dead_rule_owner_is_reported_and_replaced() {
    with_netfilter("cut::tests::a_dead_rule_owner_is_reported_and_replaced", || {
        let net = TestNet::new(2);
        let mut cut = Cut::default();
        cut.inject(&args(At::Switch, &[(1, 2)], 4), &[]).unwrap();
        let holder = sh("for p in /proc/[0-9]*; do [ \"$(cat $p/comm)\" = nft ] && basename $p; done; true");
        sh(&format!("kill -9 {}", holder.trim()));
        let receipt = cut.heal(&[]).unwrap();
        assert!(!receipt.confirmed && receipt.evidence.starts_with("the rules were gone"), "{receipt:?}");
        assert!(cut.inject(&args(At::Switch, &[(1, 2)], 4), &[]).unwrap().confirmed);
        assert!(!net.reaches(1, 2, 4));
    });
}

/// Imitates an older `nft`: replaces the program with a wrapper that passes its input through the sed script `edit`.
fn age_nft(edit: &str) {
    sh(&format!(
        r#"set -e; nft=$(command -v nft); [ -e /run/nft ] || cp "$nft" /run/nft
        printf '%s\n' '#!/bin/sh' '[ "$1" = -i ] || exec /run/nft "$@"' 'sed -u "{edit}" | /run/nft -i' > /run/old
        chmod 755 /run/old; mount --bind /run/old "$nft""#
    ));
}

/// nft before 1.0 and Linux before 5.12 lack `flags owner`, which makes the kernel remove the table when `nft` exits.
#[test]
fn an_nft_without_owners_cuts_and_what_it_leaves_is_removed() {
    with_netfilter("cut::tests::an_nft_without_owners_cuts_and_what_it_leaves_is_removed", || {
        let net = TestNet::new(3);
        age_nft("s/flags owner/flags older/");
        let mut switch = Cut::default();
        cut_and_heal(&mut switch, &net, 4, "nft");
        cut_and_heal(&mut switch, &net, 6, "nft");
        drop(switch);
        assert_eq!(sh("nft list tables"), "");

        net.on(2, || {
            let cut_off = args(At::Node, &[(1, 2)], 4);
            let mut cut = Cut::default();
            assert_eq!(cut.inject(&cut_off, &[]).unwrap().measured["by"], "nft");
            // Imitate an agent that is killed together with its child processes.
            sh("for p in /proc/[0-9]*; do [ \"$(cat $p/comm)\" != nft ] || kill -9 ${p#/proc/}; done");
            std::mem::forget(cut);
        });
        assert!(!net.reaches(1, 2, 4), "nobody removed it");
        let swept = net.on(2, || Cut::default().sweep()).unwrap();
        assert_eq!(swept, ["nft rules of a partition"]);
        assert!(net.reaches(1, 2, 4));
        assert_eq!(net.on(2, || Cut::default().sweep()).unwrap(), [""; 0]);

        // Linux 5.4 accepts a counter for each address pair but does not count, so the cut must use iptables.
        age_nft("s/flags owner/flags older/; s/counter;//g");
        let mut cut = Cut::default();
        let receipt = net.on(2, || cut.inject(&args(At::Node, &[(1, 2)], 4), &[])).unwrap();
        assert_eq!(receipt.measured["by"], "iptables");
        assert!(!net.reaches(1, 2, 4));
        assert_eq!(net.on(2, || cut.heal(&[])).unwrap().evidence, "1 packet dropped");
        assert_eq!(net.on(2, || sh("nft list tables | grep squall; true")), "");
    });
}

#[test]
fn a_node_drops_what_it_receives() {
    with_netfilter("cut::tests::a_node_drops_what_it_receives", || {
        let net = TestNet::new(2);
        let mut cut = Cut::default();
        for version in [4, 6] {
            let receipt = net.on(2, || cut.inject(&args(At::Node, &[(1, 2)], version), &[])).unwrap();
            assert!(receipt.confirmed, "{receipt:?}");
            assert!(!net.reaches(1, 2, version) && net.reaches(2, 1, version));
            assert_eq!(cut.heal(&[]).unwrap().evidence, "1 packet dropped");
            assert!(net.reaches(1, 2, version));
        }
    });
}

#[test]
fn iptables_does_the_same_where_there_is_no_nft() {
    with_netfilter("cut::tests::iptables_does_the_same_where_there_is_no_nft", || {
        let net = TestNet::new(3);
        let mut node: Box<dyn Filter> = net.on(2, || Box::new(Iptables::open(At::Node).unwrap()) as _);
        net.on(2, || node.set(&[(address(1, 4), address(2, 4))], &CutOptions::default())).unwrap();
        assert!(!net.reaches(1, 2, 4) && net.reaches(2, 1, 4));
        assert_eq!(net.on(2, || node.read()).unwrap(), [((address(1, 4), address(2, 4)), 1)]);
        net.on(2, || drop(node));
        assert!(net.reaches(1, 2, 4));

        // If `br_netfilter` is not loaded, the error must say so. A test cannot load the module itself.
        match Iptables::open(At::Switch) {
            Ok(switch) => {
                let mut cut = with(At::Switch, switch);
                cut_and_heal(&mut cut, &net, 4, "iptables");
                cut_and_heal(&mut cut, &net, 6, "iptables");
                drop(cut);
                assert!(!sh("iptables-save; ip6tables-save").contains("squall"));

                let switch = Iptables::open(At::Switch).unwrap();
                let mut cut = with(At::Switch, switch);
                cut.inject(&args(At::Switch, &[(1, 2)], 4), &[]).unwrap();
                sh("iptables -F FORWARD; iptables -F squall-cut; iptables -X squall-cut");
                let receipt = cut.heal(&[]).unwrap();
                assert!(!receipt.confirmed && receipt.evidence.starts_with("the rules were gone"));
                assert!(!sh("iptables-save; ip6tables-save").contains("squall"));
            }
            Err(error) => assert!(format!("{error:#}").contains("br_netfilter"), "{error:#}"),
        }
    });
}

fn how_args(at: At, pairs: &[(usize, usize)], version: u8, how: &str) -> Value {
    let mut args: CutArgs = serde_json::from_value(args(at, pairs, version)).unwrap();
    args.how = how.parse().unwrap();
    serde_json::to_value(args).unwrap()
}

fn only_the_named_ports_are_cut(by: By) {
    let net = TestNet::by(by, 2);
    for version in [4, 6] {
        for at in [At::Switch].into_iter().chain((by == By::Kernel).then_some(At::Node)) {
            let mut cut = net.cut();
            let args = how_args(at, &[(1, 2), (2, 1)], version, "port=7001+port=7002");
            let receipt = match at {
                At::Switch => cut.inject(&args, &[]),
                At::Node => net.on(2, || cut.inject(&args, &[])),
            };
            assert!(receipt.unwrap().confirmed);
            assert!(net.reaches(1, 2, version), "a port that was not named");
            assert!(!net.reaches_port(1, 2, version, 7001) && !net.reaches_port(1, 2, version, 7002));
            let receipt = cut.heal(&[]).unwrap();
            assert_eq!((receipt.confirmed, receipt.evidence.as_str()), (true, "2 packets dropped"));
            assert!(net.reaches_port(1, 2, version, 7001));
        }
    }
}
by_both!(only_the_named_ports_are_cut);

/// Regression: in a cut of both directions, each node's netfilter dropped the other's resets, so new connections hung.
fn connections_are_reset_and_none_is_made(by: By) {
    const PATIENCE: Duration = Duration::from_secs(20);
    let net = TestNet::by(by, 2);
    for (version, pairs) in
        [(4, &[(1, 2)][..]), (6, &[(1, 2)]), (4, &[(1, 2), (2, 1)]), (6, &[(1, 2), (2, 1)])]
    {
        let listener = net.on(2, || TcpListener::bind((address(2, version), 0)).unwrap());
        let to = listener.local_addr().unwrap();
        let connect = || net.on(1, || TcpStream::connect_timeout(&to, PATIENCE));
        let (mut idle, mut busy) = (connect().unwrap(), connect().unwrap());
        let mut accepted: Vec<TcpStream> = (0..2).map(|_| listener.accept().unwrap().0).collect();
        idle.write_all(b"hello").unwrap();
        accepted[0].read_exact(&mut [0; 5]).unwrap();
        // With netfilter, each receiver needs its own cut. On the switch, one cut covers all pairs.
        let inject = |&(from, to): &(usize, usize)| {
            let mut cut = net.cut();
            let args = match by {
                By::Switch => how_args(At::Switch, pairs, version, "reset"),
                By::Kernel => how_args(At::Node, &[(from, to)], version, "reset"),
            };
            let receipt = net.on(to, || cut.inject(&args, &[])).unwrap();
            assert!(receipt.confirmed, "{receipt:?}");
            (to, cut, receipt)
        };
        let cuts: Vec<_> = pairs.iter().take(if by == By::Switch { 1 } else { 2 }).map(inject).collect();
        let reset = cuts[0].2.measured.get("connections_reset").cloned();
        // `ss` cannot reset connections in every kernel, but it must understand the request.
        assert!(by == By::Kernel || reset == Some(2.into()), "{:?}", cuts[0].2);
        let left = cuts[0].2.measured.get("connections_left").and_then(Value::as_str);
        assert!(left.is_none_or(|error| !error.contains("Cannot parse")), "{left:?}");

        let is_reset = |stream: &mut TcpStream, sends: &[u8]| {
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
            let end = stream.write_all(sends).and_then(|()| stream.read(&mut [0; 8])).unwrap_err();
            assert!(matches!(end.kind(), ErrorKind::ConnectionReset | ErrorKind::ConnectionAborted), "{end}");
        };
        is_reset(&mut busy, b"hello");
        // Some kernels cannot destroy sockets.
        if reset.is_some_and(|reset| reset != 0) {
            is_reset(&mut idle, b"");
            is_reset(&mut accepted[0], b"");
        }
        assert_eq!(connect().unwrap_err().kind(), ErrorKind::ConnectionRefused, "at once, not in silence");
        let healed: Vec<_> =
            cuts.into_iter().map(|(to, mut cut, _)| net.on(to, move || cut.heal(&[]))).collect();
        assert!(healed[0].as_ref().unwrap().confirmed);
        connect().unwrap();
    }
    assert!(Cut::default().inject(&how_args(At::Switch, &[(1, 2)], 4, "reset"), &[]).is_err());
}
by_both!(connections_are_reset_and_none_is_made);

fn links_flap_for_as_long_as_it_lasts(by: By) {
    let net = TestNet::by(by, 2);
    let by_iptables = || (with(At::Node, net.on(2, || Iptables::open(At::Node).unwrap())), At::Node);
    for (mut cut, at) in [(net.cut(), At::Switch)].into_iter().chain((by == By::Kernel).then(by_iptables)) {
        let args = how_args(at, &[(1, 2)], 4, "flap=400ms/400ms");
        let mut inject = || cut.inject(&args, &[]);
        match at {
            At::Switch => inject(),
            At::Node => net.on(2, inject),
        }
        .unwrap();
        // Wait until the link has been seen cut, restored, and cut again.
        let start = Instant::now();
        for is_whole in [false, true, false] {
            while net.reaches(1, 2, 4) != is_whole {
                assert!(start.elapsed() < Duration::from_secs(60), "the link does not flap");
                sleep(Duration::from_millis(20));
            }
        }
        let receipt = match at {
            At::Switch => cut.heal(&[]),
            At::Node => net.on(2, || cut.heal(&[])),
        };
        let receipt = receipt.unwrap();
        assert!(receipt.confirmed && receipt.measured["cuts"].as_u64().unwrap() >= 2);
        assert!((0..5).all(|_| net.reaches(1, 2, 4)), "healed is healed");
    }
}
by_both!(links_flap_for_as_long_as_it_lasts);

#[test]
fn wrong_arguments_are_reported() {
    let mut cut = Cut::default();
    let mixed = json!({"at": "node", "pairs": [["10.0.0.1", "fd00::1"]]});
    let error = cut.inject(&mixed, &[]).unwrap_err().to_string();
    assert_eq!(error, "10.0.0.1 and fd00::1 are of different IP versions");
    assert!(cut.inject(&json!({"at": "moon", "pairs": []}), &[]).is_err());
}

#[test]
fn a_cut_that_lost_rules_counts_each_direction_once_for_both_ip_versions() {
    let pair = |from: &str, to: &str| (from.parse().unwrap(), to.parse().unwrap());
    let asked = [pair("10.0.0.1", "10.0.0.2"), pair("fd00::1", "fd00::2")];
    for (left, evidence) in [(&[][..], "only 0 of 2 pairs"), (&[(asked[0], 5)], "only 1 of 2 pairs")] {
        let receipt = partly_lost(&Wiring::default(), &asked, left);
        assert!(!receipt.confirmed && receipt.evidence.starts_with(evidence), "{receipt:?}");
        assert_eq!(receipt.measured[LOST], 1);
    }
}
