//! The phases after a violation: hold the cluster for the user, read every node, and keep the nodes' data.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::future::join_all;
use squall_checkers::{Anomaly, Valid, Verdict};
use squall_results::{Evidence, KeptData};
use squall_targets::Cluster;
use squall_workloads::interpreter::{Event, Sink as _};

use super::cluster::OpenCluster;
use super::rereads::Readers;
use super::{Context, Print, Record, store, warn};
use crate::Squall;
use crate::controller::hold::Held;
use crate::environment::Feature;

/// A hold that has ended.
pub(super) struct Hold {
    /// The result of printing the summary, which precedes the hold.
    pub(super) printed: Result<()>,
    /// Whether the user injected a fault or ran a command on a node.
    was_touched: bool,
}

/// The worst anomaly of an invalid run whose cluster is still up.
fn to_examine<'v>(open: &OpenCluster<'_>, verdict: &'v Verdict) -> Option<&'v Anomaly> {
    verdict.all_anomalies().first().copied().filter(|_| verdict.valid == Valid::False && open.is_open())
}

/// With `--hold`: stores and prints the verdict, keeps the cluster up until a signal, and then heals it.
pub(super) async fn hold(
    squall: &Squall,
    run: &Context,
    open: &mut OpenCluster<'_>,
    record: &mut Record,
    verdict: &Verdict,
    print: Print<'_>,
) -> Option<Hold> {
    to_examine(open, verdict).filter(|_| run.options.hold)?;
    open.display.finish();
    let mut config = run.stored_config();
    config.set_held();
    run.folder.write_config(&config).unwrap_or_else(warn);
    let (data, report) = store::write(&run.folder, record, verdict, true);
    let printed = print(&data, report, None);
    record.history = Some(data.history);
    let held = Held {
        cluster: &open.cluster,
        target: &run.system.target,
        environment: &run.system.environment,
        run: &run.folder,
        nemeses: &squall.nemeses,
        prepared: &run.prepared,
        of_run: open.unhealed.as_ref().map(|(chaos, _)| chaos),
    };
    let was_touched = held.hold(run.stop.subscribe()).await.map_err(warn).unwrap_or(false);
    open.heal(record).await;
    Some(Hold { printed, was_touched })
}

/// After a violation: reads the anomaly's keys from every node, then kills the target and keeps its data. A signal cuts
/// this short, except for the signal that has ended a hold.
pub(super) async fn examine(
    run: &Context,
    open: &mut OpenCluster<'_>,
    record: &Record,
    verdict: &Verdict,
    hold: Option<&Hold>,
) -> Evidence {
    let Some((anomaly, history)) = to_examine(open, verdict).zip(record.history.as_ref()) else {
        return Evidence::default();
    };
    open.display.event(Event::Phase("collecting evidence"));
    let collect = async {
        let mut evidence = Evidence::default();
        if let Ok(client) = open.client() {
            let readers =
                Readers { client, cluster: &open.serving(), op_timeout: run.system.spec.op_timeout };
            evidence.after_healing =
                readers.reread(&run.stored_config(), history, anomaly, &run.op_set).await;
        }
        if let Some(after) = &mut evidence.after_healing {
            after.witness.iter_mut().for_each(|event| *event = history.index_in_run(*event));
            if hold.is_some_and(|hold| hold.was_touched) {
                after.sentence += " (faults or commands of the user during the hold may have caused this)";
            }
        }
        if run.system.spec.data_cap > 0 && run.system.environment.has(Feature::DataCopies) {
            evidence.data = keep_data(run, &open.cluster).await;
        }
        evidence
    };
    tokio::select! {
        evidence = collect => evidence,
        () = run.stop.requested(), if hold.is_none() => Evidence::default(),
    }
}

async fn keep_data(run: &Context, cluster: &Cluster) -> BTreeMap<String, KeptData> {
    let (nodes, mut data) = (&cluster.nodes, BTreeMap::new());
    // Kill all nodes at once, so that none reacts to another's death. Files copied from a live process would be
    // inconsistent.
    join_all(nodes.iter().map(|node| node.kill_processes())).await;
    let cap = run.system.spec.data_cap / nodes.len() as u64;
    let copies = join_all(nodes.iter().map(|node| node.keep_data(cap))).await;
    for (node, copy) in nodes.iter().zip(copies) {
        match copy {
            Ok(copy) if copy.files == 0 && copy.left_out.is_empty() && copy.unchanged == 0 => {}
            Ok(copy) => {
                let unchanged = Some(copy.unchanged);
                let kept =
                    KeptData { files: copy.files, bytes: copy.bytes, left_out: copy.left_out, unchanged };
                data.insert(node.name().to_owned(), kept);
            }
            Err(error) => eprintln!("warning  the data was not kept: {error:#}"),
        }
    }
    data
}
