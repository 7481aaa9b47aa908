//! Tests of the `SETTINGS@NODES` syntax, for each nemesis.

use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_history::Receipt;

use crate::entry::{Entry, Package, Setting};
use crate::nemesis::{Nemesis, Plan, Scene};
use crate::testing::{cluster_of, names};
use crate::{FaultSpec, registry};

const SETTING: Setting = Setting {
    nodes: 5,
    names: Vec::new(),
    exemptions: Vec::new(),
    primaries: true,
    membership: true,
    transfer: true,
    flags: true,
    interval: Duration::from_secs(1),
};

/// The plan for an item of a `-n` list, on five nodes with n4 as the leader.
async fn plan(text: &str, known: &[Entry]) -> anyhow::Result<Plan> {
    plan_on(&names(5), text, known).await
}

/// The plan on nodes with these names, of which the fourth leads. Faults act on the first five.
async fn plan_on(names: &[String], text: &str, known: &[Entry]) -> anyhow::Result<Plan> {
    let (cluster, target, _) = cluster_of(&names[..5], true);
    *target.leaders.lock().unwrap() = vec![names[3].clone()];
    let on = Scene::new(&cluster, target.as_ref());
    let fault = FaultSpec::from(text);
    let setting = Setting { names: names.to_vec(), ..SETTING };
    let package = fault.entry(known)?.package(fault.injection(), &setting)?;
    let Package { mut nemesis, draw, .. } = package.expect("a fault");
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    // The injection reaches the nemesis as the value of an operation.
    let injection = serde_json::from_value(serde_json::json!(draw(rng)))?;
    nemesis.plan(&injection, &on, rng).await
}

/// Like `plan`, on named nodes. A sixth node, `proxy`, is spared.
async fn named_plan(text: &str) -> anyhow::Result<Plan> {
    let names = ["api-1", "api-2", "db", "all", "slow", "proxy"].map(str::to_owned);
    plan_on(&names, text, registry::BUILT_IN).await
}

/// Regression: after n2 had left, `n2` meant the second member, which is n3.
#[tokio::test]
async fn a_number_means_the_same_node_whichever_nodes_are_members() {
    let (cluster, target, _) = cluster_of(&names(3), true);
    cluster.nodes[1].set_member(false);
    let on = Scene::new(&cluster, target.as_ref());
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    let (nodes, _) = on.pick(Some("n2".into()), &[], rng).await.unwrap();
    assert_eq!(nodes, ["n2"]);
}

#[tokio::test]
async fn mistakes_in_faults_on_clients_and_ports_are_explained() {
    for (text, part) in [
        ("partition:clients+one-way@db", "write from-clients or to-clients"),
        ("partition:clients+to-clients", "use only one of"),
        ("partition:clients@nobody-1", "there is no node nobody-1"),
        ("packets:loss+clients@api>db", "takes nodes, not directions"),
        ("packets:loss+port=http", "http is not a valid port"),
    ] {
        let error = format!("{:#}", named_plan(text).await.unwrap_err());
        assert!(error.contains(part), "{text}: {error}");
    }
}

#[tokio::test]
async fn an_item_names_nodes_and_groups_of_replicas() {
    for (text, what) in [
        ("kill@db", "db"),
        ("kill:api", "api-1,api-2"),
        ("kill@api-2+n3", "api-2,db"),
        ("pause@n2..n3", "api-2,db"),
        ("kill@all", "all,api-1,api-2,db,slow"),
        ("kill@all-1", "all"),
        ("kill@n4", "all"),
        ("restart:db", "db"),
        ("leader@db", "all to db"),
        ("partition:api", "{api-1,api-2} | {all,db,slow}"),
        ("partition:db+reset", "{db} | {all,api-1,api-2,slow} (reset)"),
        ("partition:api>db", "{db} cannot hear {api-1,api-2}"),
        ("partition:api-1+slow>db+port=80", "{db} cannot hear {api-1,slow} (port=80)"),
        ("partition:api<>api", "{api-1} | {api-2}"),
        ("partition:{api|n3}", "{db} | {api-1,api-2}"),
        ("partition:clients@api", "clients<>{api-1,api-2}"),
        ("partition:to-clients+port=80+reset@db", "{db}>clients (port=80+reset)"),
        ("packets:loss+from-clients@db", "loss=20%, clients>{db}"),
        ("packets:clients+delay=5ms+port=80@primaries", "delay=5ms, clients<>{all} (port=80)"),
        ("packets:loss+port=80+port=81@api>db", "loss=20%, {api-1,api-2}>{db} (port=80+port=81)"),
        ("packets:loss@api>db", "loss=20%, {api-1,api-2}>{db}"),
        ("packets:slow@slow", "rate=256kbit around slow"),
        ("regions:us=api/db+eu=n4/slow", "us {api-1,api-2,db}, eu {all,slow}; eu-us 90 ms"),
    ] {
        let plan = named_plan(text).await.unwrap_or_else(|error| panic!("{text}: {error:#}"));
        assert_eq!(plan.what, what, "{text}");
    }
}

#[tokio::test]
async fn a_wrong_name_is_answered_with_the_names() {
    for (text, error) in [
        (
            "kill@apu",
            "`apu`, did you mean `api`? The nodes are all, api-1, api-2, db, proxy, slow; there are also: one,",
        ),
        (
            "kill@api-3",
            "there is no node api-3, did you mean api-1? The nodes are all, api-1, api-2, db, slow",
        ),
        ("partition:api>dbb", "there is no node dbb, did you mean db?"),
        ("kill@proxy", "proxy is spared from faults"),
        ("partition:db>n3", "cuts a node off from itself"),
        ("packets:loss@db>n3", "no packets travel from db to db"),
    ] {
        let said = format!("{:#}", named_plan(text).await.unwrap_err());
        assert!(said.contains(error), "{text}: {said}");
    }
}

#[tokio::test]
async fn an_item_says_what_is_injected_and_where() {
    for (text, what) in [
        ("kill:n1+n2", "n1,n2"),
        ("kill@n2+n1", "n1,n2"),
        ("pause:primaries", "n4"),
        ("restart@followers", "n1,n2,n3,n5"),
        ("rolling", "n1,n2,n3,n4,n5"),
        ("rolling:n3", "n3"),
        ("crash-loop@n3", "n3"),
        ("term:n1", "n1"),
        ("term:500ms@n1", "n1"),
        ("power:lost@all", "n1,n2,n3,n4,n5 (lost)"),
        ("power:torn@all", "n1,n2,n3,n4,n5 (torn)"),
        ("partition:n1+n3", "{n1,n3} | {n2,n4,n5}"),
        ("partition@n1+n3", "{n1,n3} | {n2,n4,n5}"),
        ("partition:n1+port=2380+reset", "{n1} | {n2,n3,n4,n5} (port=2380+reset)"),
        ("partition:port=2380+reset@n1", "{n1} | {n2,n3,n4,n5} (port=2380+reset)"),
        ("partition:primaries", "{n4} | {n1,n2,n3,n5}"),
        ("partition:isolate@n1+n2", "{n1} | {n2} | {n3,n4,n5}"),
        ("partition:one-way@primaries", "one-way: {n1,n2,n3,n5} hears nothing from {n4}"),
        ("partition:bridge@n3", "{n1,n5} | {n2,n4}, bridged by n3"),
        ("partition:{n1>n2}", "{n2} cannot hear {n1}"),
        ("packets:loss@n1", "loss=20% around n1"),
        ("packets:loss+rate=1mbit@n1>n2+n3", "loss=20%+rate=1000kbit, {n1}>{n2,n3}"),
        ("packets:loss@n1<>rest", "loss=20%, {n1}<>{n2,n3,n4,n5}"),
        ("clock:hour@primaries", "offset=3600s on n4"),
        ("clock:hour+machine@n1", "offset=3600s+machine on n1"),
        ("disk:slow-fsync=50ms+eio-fsync=5%@n1", "eio-fsync=5%+slow-fsync=50ms on n1"),
        ("files:flip=1+file=wal*@all", "flip=1+file=wal* on n1,n2,n3,n4,n5"),
        ("slow:10%@n1", "10% on n1"),
        ("cpu:little@n1", "10% on n1"),
        ("memory:8M@n1", "8M more on n1"),
        ("flags:--a=1+--b@n1", "--a=1+--b on n1"),
        ("leader:transfer@n2", "n4 to n2"),
        ("leader@n2", "n4 to n2"),
        ("membership:n1", "n1"),
        ("replace@n1", "n1"),
    ] {
        let plan = plan(text, registry::BUILT_IN).await.unwrap_or_else(|error| panic!("{text}: {error:#}"));
        assert_eq!(plan.what, what, "{text}");
    }
    assert!(plan("power:all", registry::BUILT_IN).await.unwrap().what.starts_with("n1,n2,n3,n4,n5 ("));
}

#[tokio::test]
async fn mistakes_in_an_item_are_explained() {
    for (text, message) in [
        ("kil@one", "there is no nemesis `kil`, did you mean `kill`?"),
        ("kill:majorty", "there is no choice of nodes `majorty`, did you mean `majority`?"),
        ("kill:500ms@one", "there is no choice of nodes `500ms`"),
        ("kill@", "there is no choice of nodes ``"),
        ("kill@n9", "there is no node n9; the nodes are n1, n2, n3, n4, n5"),
        ("term:5@one", "5: expected a time or nodes, as in 500ms@one: a time is written as"),
        ("power:tron@all", "there is no power failure `tron`, did you mean `torn`?"),
        ("clock:hour@n1+n9", "there is no node n9"),
        ("clock:huor@one", "there is no skew `huor`, did you mean `hour`?"),
        ("packets:delay=100", "a time is written as"),
        ("packets:loss@n1>n1", "no packets travel from n1 to n1"),
        ("partition:halves@one", "halves cannot be applied to n"),
        ("partition:bridge@n1+n2", "bridge cannot be applied to n1+n2"),
        ("partition@all", "a partition of all nodes from the rest cuts nothing"),
        ("regions:us+eu@n1", "regions apply to all nodes"),
        ("membership@all", "not all nodes can leave"),
        ("leader:kill", "expected transfer or ask, optionally with @n2, not kill"),
    ] {
        let error = format!("{:#}", plan(text, registry::BUILT_IN).await.expect_err(text));
        assert!(error.contains(message), "{text}: {error}");
    }
}

/// A custom nemesis that has no effect.
struct Own;

#[async_trait]
impl Nemesis for Own {
    fn fault(&self) -> &str {
        "own"
    }

    async fn inject(&mut self, _: &Plan, _: &Scene<'_>) -> anyhow::Result<Receipt> {
        Ok(Receipt::confirmed("done"))
    }

    async fn heal(&mut self, _: &Scene<'_>) -> anyhow::Result<Receipt> {
        Ok(Receipt::confirmed("done"))
    }
}

#[tokio::test]
async fn every_nemesis_takes_nodes() {
    let own = Entry::new("own", "does nothing", |_, setting| {
        Ok(Some(Package::new(Own, setting.interval, Box::new(|_| Default::default()))))
    });
    let known = [registry::BUILT_IN, &[own]].concat();
    // The last four need a target that describes them, and `call` takes a pattern of calls.
    let others = ["none", "regions", "call", "maintenance", "custom", "upgrade", "restore"];
    for entry in known.iter().filter(|entry| !others.contains(&entry.name)) {
        let plan = plan(&format!("{}@n2", entry.name), &known).await.unwrap();
        assert!(
            plan.nodes.contains(&"n2".to_owned()) && plan.what.contains("n2"),
            "{}: {plan:?}",
            entry.name
        );
    }
}
