//! After every fault that restarts a node, a value that vanishes is a lost write: for the built-in nemeses, and for
//! those of another crate. The system under test is a real process that keeps one register in memory.

use std::collections::BTreeSet;
use std::io::{BufRead as _, Write as _};
use std::net::IpAddr;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use async_trait::async_trait;
use squall::{NemesisEntry, Squall, TargetEntry, TestSpec, WorkloadEntry};
use squall_checkers::model::Register;
use squall_checkers::{Checker as _, Linearizable, Op, Value, from_fn};
use squall_nemeses::{Effects, Nemesis, Package, Plan, Receipt, Scene, Setting, registry};
use squall_results::Store;
use squall_targets::agent::Spawn;
use squall_targets::{Client, Cluster, Completion, Flags, Membership, Node, NodeHandle, Target};
use squall_workloads::generator::{GeneratorExt as _, forever, once, ops, seq};
use squall_workloads::workload::{Options, Workload};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const PORT: u16 = 7777;

/// The line that the server logs when it has returned the written value twice. The fault waits for it.
const WAS_READ: &str = "the value was read";

/// Answers `read` with the register, and stores any other line in it.
fn serve() -> Result<()> {
    let (mut value, mut reads) = ("null".to_owned(), 0);
    for stream in std::net::TcpListener::bind(("0.0.0.0", PORT))?.incoming() {
        let mut stream = stream?;
        let Some(Ok(line)) = std::io::BufReader::new(&stream).lines().next() else { continue };
        if line != "read" {
            value = line;
        } else if value != "null" {
            reads += 1;
            if reads == 2 {
                println!("{WAS_READ}");
            }
        }
        // The client may have given up.
        let _ = writeln!(stream, "{value}");
    }
    Ok(())
}

async fn ask(ip: IpAddr, line: &str) -> Result<Value> {
    let (mut stream, mut answer) = (BufReader::new(TcpStream::connect((ip, PORT)).await?), String::new());
    stream.write_all(format!("{line}\n").as_bytes()).await?;
    stream.read_line(&mut answer).await?;
    Ok(answer.parse()?)
}

/// The target. Clients use only `n1`; the other nodes exist so that `n1` can be replaced.
#[derive(Clone, Default)]
struct Volatile {
    first: Arc<OnceLock<IpAddr>>,
    removed: Arc<Mutex<BTreeSet<String>>>,
}

#[async_trait]
impl Target for Volatile {
    fn op_sets(&self) -> &[&str] {
        &["one-value"]
    }
    async fn start(&self, cluster: &Cluster, node: &NodeHandle) -> Result<()> {
        self.start_with(cluster, node, &[]).await
    }
    async fn ready(&self, node: &NodeHandle) -> Result<()> {
        Ok(TcpStream::connect((node.node.ip, PORT)).await.map(drop)?)
    }
    fn client(&self, _op_set: &str) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.clone()))
    }
    fn flags(&self) -> Option<&dyn Flags> {
        Some(self)
    }
    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }
}

#[async_trait]
impl Flags for Volatile {
    fn choices(&self) -> &[&[&str]] {
        &[&["--ignored-flag"]]
    }
    async fn start_with(&self, cluster: &Cluster, node: &NodeHandle, flags: &[String]) -> Result<()> {
        self.first.get_or_init(|| cluster.nodes[0].node.ip);
        let argv = ["squall", "serve-register"].into_iter().chain(flags.iter().map(String::as_str));
        node.spawn(Spawn::new("register", argv)).await.map(drop)
    }
}

#[async_trait]
impl Membership for Volatile {
    async fn members(&self, _via: &NodeHandle) -> Result<Vec<String>> {
        let all = BTreeSet::from(["n1", "n2", "n3"].map(String::from));
        Ok(all.difference(&self.removed.lock().unwrap()).cloned().collect())
    }
    async fn add(&self, _via: &NodeHandle, node: &NodeHandle) -> Result<()> {
        self.removed.lock().unwrap().remove(node.name());
        Ok(())
    }
    async fn remove(&self, _via: &NodeHandle, node: &NodeHandle) -> Result<()> {
        self.removed.lock().unwrap().insert(node.name().to_owned());
        Ok(())
    }
}

#[async_trait]
impl Client for Volatile {
    async fn open(&self, _node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.clone()))
    }
    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let line = if op.f == "read" { "read".to_owned() } else { op.value.to_string() };
        Ok(Completion::value(ask(*self.first.get().context("no node runs")?, &line).await?))
    }
}

/// One write, and then reads. The checker is wrapped so that it does not end the run at the first read that misses.
fn one_value(_options: &Options) -> Workload {
    let main = seq([once(Op::new("write").value(1)).boxed(), forever(Op::new("read")).limit(50).boxed()]);
    let checker = from_fn("register", |history| Linearizable::new("register", Register).check(history));
    Workload::new("one-value", main).finally(ops(vec![Op::new("read"); 3])).check(checker)
}

/// The nemeses of another crate.
#[derive(Clone, Copy)]
enum Own {
    /// Restarts the node through its handle, and declares nothing.
    Undeclared,
    /// Declares a restart that squall cannot see: it clears the register, as a server that restarts itself would.
    Declared,
    /// Clears the register, and declares that it only cuts the network.
    NoRestart,
}

impl Own {
    fn package(self, setting: &Setting) -> Result<Option<Package>> {
        Ok(Some(Package::new(self, setting.interval, Box::new(|_| Default::default()))))
    }
}

#[async_trait]
impl Nemesis for Own {
    fn fault(&self) -> &str {
        ["undeclared", "declared", "no-restart"][*self as usize]
    }
    fn effects(&self) -> Effects {
        [Effects::UNDECLARED, Effects::RESTARTS, Effects::CUTS_NETWORK][*self as usize]
    }
    async fn inject(&mut self, _plan: &Plan, on: &Scene<'_>) -> Result<Receipt> {
        let node = &on.cluster.nodes[0];
        if let Own::Undeclared = self {
            node.kill_processes().await?;
            on.bring_up(node).await?;
        } else {
            ask(node.node.ip, "null").await?;
        }
        Ok(Receipt::confirmed("the register is empty"))
    }
    async fn heal(&mut self, _on: &Scene<'_>) -> Result<Receipt> {
        Ok(Receipt::confirmed("nothing to heal"))
    }
}

/// Injects the fault once the value was read. Checks the anomaly, and the effects in the stored journal.
fn shows(squall: &Squall, fault: &str, effects: Effects) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let schedule = folder.path().join("schedule.toml");
    let step = format!("[[step]]\nwhen = \"log:{WAS_READ}\"\nfor = \"100ms\"\nfault = \"{fault}@n1\"\n");
    std::fs::write(&schedule, step)?;
    let spec = TestSpec::new("volatile").workload("one-value").schedule(schedule).nodes(3).concurrency(1);
    // On a busy machine a short run may end before the fault.
    for seconds in squall_testkit::tries([1, 4, 16], "nothing was read after the fault") {
        let outcome = squall.run_spec(&spec.clone().rate(100.0).time_limit(Duration::from_secs(seconds)))?;
        let report = std::path::Path::new(outcome.report.as_ref().context("no report")?);
        let store = Store::open(report.ancestors().nth(2).context("no store")?);
        let squall_results::RunData { faults: journal, history, .. } = store.find(&outcome.id)?.load()?;
        let Some(anomaly) = outcome.verdict.all_anomalies().first().copied() else {
            let mut reads =
                history.iter().filter(|op| op.f() == "read" && op.kind() == squall_checkers::Type::Ok);
            let has_vanished =
                reads.any(|read| !read.value().is_null()) && reads.any(|read| read.value().is_null());
            ensure!(!has_vanished, "the value has vanished, but: {}", outcome.verdict);
            continue;
        };
        let expected = if effects.contains(Effects::RESTARTS) { "lost-write" } else { "stale-read" };
        ensure!(anomaly.kind == expected, "not {expected}: {}", outcome.verdict);
        let receipts = journal.iter().flat_map(|event| &event.receipt);
        let recorded = Vec::from_iter(receipts.map(|receipt| receipt.measured.get("effects").cloned()));
        ensure!(recorded == vec![Some(effects.into()); 2], "the journal has {recorded:?}");
        return Ok(());
    }
    anyhow::bail!("the value never vanished")
}

fn main() -> ExitCode {
    let squall = Squall::new()
        .target(TargetEntry::new("volatile", "a register in memory", |_| Ok(Box::new(Volatile::default()))))
        .workload(WorkloadEntry { name: "one-value", about: "", op_set: "one-value", build: one_value })
        .nemesis(NemesisEntry::new("undeclared", "", |_, setting| Own::Undeclared.package(setting)))
        .nemesis(NemesisEntry::new("declared", "", |_, setting| Own::Declared.package(setting)))
        .nemesis(NemesisEntry::new("no-restart", "", |_, setting| Own::NoRestart.package(setting)));
    match std::env::args().nth(1).as_deref() {
        Some("serve-register") => return serve().map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS),
        Some("child" | squall_targets::agent::COMMAND) => return squall.main(),
        _ => {}
    }
    let built_in = registry::BUILT_IN.iter().map(|entry| (entry.name, entry.effects()));
    let mut faults: Vec<_> = built_in.filter(|(_, effects)| effects.contains(Effects::RESTARTS)).collect();
    // These two need the procedures of a target file, so `e2e/operator` tests the writes that they lose.
    faults.retain(|(name, _)| !["upgrade", "restore"].contains(name));
    assert!(faults.len() >= 8, "{faults:?}");
    faults.push(("undeclared", Effects::UNDECLARED | Effects::RESTARTS));
    faults.extend([("declared", Effects::RESTARTS), ("no-restart", Effects::CUTS_NETWORK)]);
    let named = |fault: (&'static str, Effects)| {
        (format!("a_value_vanishes_after_{}", fault.0.replace('-', "_")), fault)
    };
    squall_testkit::harness::main(faults.into_iter().map(named), |(fault, effects)| {
        if effects.contains(Effects::LOSES_UNSYNCED) && !squall_testkit::has_fuse() {
            return Ok(());
        }
        shows(&squall, fault, effects).map_err(|error| format!("{error:#}"))
    })
}
