//! Tests of the plans and receipts of packet faults.

use std::time::Duration;

use rand_chacha::rand_core::SeedableRng as _;

use super::*;

#[tokio::test]
async fn flows_go_from_some_nodes_to_others_one_way_or_both() {
    let (cluster, target, _) = crate::testing::cluster(3, true);
    let on = Scene::new(&cluster, target.as_ref());
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let setting = Setting::of(None, 3, Duration::from_secs(1));
    for (text, expected, what) in [
        ("loss=5%@n1>n2+n3", vec!["n1>n2", "n1>n3"], "loss=5%, {n1}>{n2,n3}"),
        ("loss=5%@n1<>rest", vec!["n2>n1", "n3>n1", "n1>n2", "n1>n3"], "loss=5%, {n1}<>{n2,n3}"),
        ("loss=5%@rest>n1", vec!["n2>n1", "n3>n1"], "loss=5%, {n2,n3}>{n1}"),
        ("loss=5%@n2>all", vec!["n2>n1", "n2>n3"], "loss=5%, {n2}>{n1,n2,n3}"),
    ] {
        build(&text.into(), &setting).unwrap();
        let plan = Packets::default().plan(&text.into(), &on, &mut rng).await.unwrap();
        let Planned { flows, .. } = Planned::deserialize(&plan.args).unwrap();
        let pairs: Vec<String> =
            flows.iter().flat_map(|(to, from)| from.keys().map(move |from| format!("{from}>{to}"))).collect();
        assert_eq!(
            (pairs, plan.what.as_str()),
            (expected.iter().map(|pair| pair.to_string()).collect(), what)
        );
    }
    for text in ["loss=5%@n1>nobody", "loss=5%@n1>n9", "loss=5%@rest>n9", "loss=5%@rest>rest"] {
        assert!(build(&text.into(), &setting).is_err(), "{text}");
    }
}

#[tokio::test]
async fn where_no_bit_can_be_flipped_another_fault_is_drawn() {
    let (cluster, target, _) = crate::testing::cluster(3, true);
    let on = Scene::new(&cluster, target.as_ref());
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for never_corrupts in [false, true] {
        let mut packets = Packets { never_corrupts, ..Packets::default() };
        let mut corrupts = 0;
        for _ in 0..100 {
            let plan = packets.plan(&Injection::default(), &on, &mut rng).await.unwrap();
            corrupts += usize::from(plan.what.contains("corrupt"));
        }
        assert_eq!(corrupts == 0, never_corrupts, "{corrupts}");
    }
}

/// Regression: the fault was confirmed if it took effect on any one of the requested nodes.
#[tokio::test]
async fn a_packet_fault_is_confirmed_only_if_it_affects_every_requested_node() {
    let (cluster, target, _) = crate::testing::cluster(4, true);
    let on = Scene::new(&cluster, target.as_ref());
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    target.end("n3");
    for (text, confirmed) in
        [("n1", true), ("n3", false), ("n1+n3", false), ("n3+n1>n2", true), ("n1>n2+n3", false)]
    {
        let mut packets = Packets::default();
        let plan = packets.plan(&format!("loss@{text}").as_str().into(), &on, &mut rng).await.unwrap();
        packets.inject(&plan, &on).await.unwrap();
        let receipt = packets.heal(&on).await.unwrap();
        assert_eq!(receipt.confirmed, confirmed, "{text}: {receipt:?}");
        assert_eq!(
            receipt.measured.values().filter(|value| value.is_object()).count(),
            4,
            "the others are told too: {receipt:?}"
        );
        let named = receipt.evidence.starts_with("no effect on n3; ");
        assert_eq!(receipt.measured.contains_key(crate::PARTIAL), named, "{receipt:?}");
        assert_eq!(named, ["n1+n3", "n1>n2+n3"].contains(&text), "{text}: {receipt:?}");
    }
}

#[test]
fn flows_go_around_nodes_in_both_directions() {
    let names: Vec<String> = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
    let flows = around(&names[..1], &names, Profile::default());
    let pairs: Vec<(&str, &str)> =
        flows.iter().flat_map(|(to, from)| from.keys().map(|from| (from.as_str(), to.as_str()))).collect();
    assert_eq!(pairs, [("n2", "n1"), ("n3", "n1"), ("n1", "n2"), ("n1", "n3")]);
}
