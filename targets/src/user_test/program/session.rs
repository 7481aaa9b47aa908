//! A test program during a run: it performs the clients' operations, evaluates rules, and reports its assertions.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use async_trait::async_trait;
use serde::Deserialize;
use serde_json::{Value, json};
use squall_history::text::shortened;
use squall_history::{Evaluation, Op, Rule, RuleKind, Subject, Truth, node_names};
use squall_workloads::{Client, Completion, Node};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep, timeout_at};

use super::TestProgram;
use super::sources::Sources;
use crate::clients::program::{Answer, Listener, Outcome, Program, SharedProgram};
use crate::cluster::{Cluster, NodeHandle};
use crate::user_test::{Ledger, Polled};

/// The log of the program's standard error, in the folder of the first node.
const LOG: &str = "client-test.log";

/// The pause before a set-up that has failed is tried again.
const RETRY: Duration = Duration::from_millis(500);

/// The share of a time limit that the program is given, so that it can report what it was waiting for.
const TIME_SHARE: f64 = 0.9;

/// The length at which the result of an action is cut, and so becomes text.
const VALUE_CHARS: usize = 64 << 10;

/// The length at which an error is cut.
const ERROR_CHARS: usize = 300;

/// The number of the first request to a handler, above those of all actions.
const FIRST_HANDLED: u64 = 900_000_001;

/// The running program of a run. As a [`Client`] it performs actions. Clones share the process.
#[derive(Clone)]
#[non_exhaustive]
pub struct Session {
    shared: Arc<Shared>,
    /// The node of this client, or the first that gets clients.
    node: Node,
    /// The replica of each service that a rule is to ask, if it must ask a certain one.
    replica: Option<usize>,
    lost_node: bool,
}

/// Gives the address at which clients reach a node by now.
type Locate = dyn Fn(&Node) -> IpAddr + Send + Sync;

struct Shared {
    program: SharedProgram,
    test: TestProgram,
    sources: Sources,
    nodes: Vec<NodeHandle>,
    locate: Box<Locate>,
    /// The address of each node when the program started.
    first_ips: Vec<IpAddr>,
    seed: u64,
    op_timeout: Duration,
    /// Each action holds this for reading until it is answered, even if its operation has timed out.
    unanswered: Arc<RwLock<()>>,
    ledger: Ledger,
    is_set_up: AtomicBool,
    /// The number of the next request to a handler.
    next_handled: AtomicU64,
}

impl TestProgram {
    /// Starts the program for a cluster, whose node `first` gets clients.
    ///
    /// # Errors
    /// The program cannot be started.
    pub fn start(
        &self,
        (cluster, first): (&Cluster, &Node),
        locate: impl Fn(&Node) -> IpAddr + Send + Sync + 'static,
        seed: u64,
        op_timeout: Duration,
        logs: &Path,
        ledger: &Ledger,
    ) -> Result<Session> {
        let nodes = &cluster.nodes;
        let (argv, mut command) = self.launch.command()?;
        // Ctrl-C must reach only squall, or the end of the program would count as its failure.
        command.env("SQUALL_NODES", json!(addresses(nodes, &locate, |_| true)).to_string()).process_group(0);
        if let Some(test_calls) = cluster.test_calls() {
            test_calls.watch(&mut command)?;
        }
        let program = Program::start(&argv, &mut command.into(), Some(logs.join(&first.name).join(LOG)))?;
        let sources = Sources::of(&self.launch);
        let program =
            SharedProgram::new(program.called("test program"), Reports(ledger.clone(), sources.clone()));
        let shared = Arc::new(Shared {
            program,
            test: self.clone(),
            sources,
            nodes: nodes.to_vec(),
            first_ips: nodes.iter().map(|handle| locate(&handle.node)).collect(),
            locate: Box::new(locate),
            seed,
            op_timeout,
            unanswered: Arc::default(),
            ledger: ledger.clone(),
            is_set_up: AtomicBool::new(false),
            next_handled: FIRST_HANDLED.into(),
        });
        Ok(Session { shared, node: first.clone(), replica: None, lost_node: false })
    }
}

/// The addresses for which each name of a node or of a group stands. A name keeps only the nodes that are
/// present, if it has any.
fn addresses(
    nodes: &[NodeHandle],
    locate: &Locate,
    is_present: fn(&NodeHandle) -> bool,
) -> BTreeMap<String, Vec<String>> {
    let names = Vec::from_iter(nodes.iter().map(|handle| &handle.node.name));
    let words = node_names::with_groups(&names).into_iter().map(str::to_owned);
    let of = |word: &str| node_names::resolve(word, &names).unwrap_or_default();
    let with_addresses = |word: String| {
        let (present, absent): (Vec<_>, Vec<_>) =
            of(&word).into_iter().partition(|&at| is_present(&nodes[at]));
        let meant = if present.is_empty() { absent } else { present };
        (word, meant.into_iter().map(|at| locate(&nodes[at].node).to_string()).collect())
    };
    words.chain((0..nodes.len()).map(node_names::numbered)).map(with_addresses).collect()
}

/// The first replica of each service that has several, then the second, and so on. The nodes that may be a rule's `own`
/// count as a service.
fn replicas(nodes: &[NodeHandle], own: &[NodeHandle]) -> Vec<Vec<NodeHandle>> {
    let names: Vec<&str> = nodes.iter().map(NodeHandle::name).collect();
    let groups =
        node_names::with_groups(&names).into_iter().filter_map(|word| node_names::resolve(word, &names));
    let mut groups: Vec<Vec<_>> =
        groups.map(|group| group.into_iter().map(|at| &nodes[at]).collect()).collect();
    groups.retain(|group| group[0].name() != own[0].name());
    groups.insert(0, own.iter().collect());
    groups.retain(|group| group.len() > 1);
    let nth = |at: usize| groups.iter().filter_map(|group| group.get(at).copied().cloned()).collect();
    (0..groups.iter().map(Vec::len).max().unwrap_or(1)).map(nth).collect()
}

impl Session {
    /// The same program, with this as the first node that gets clients.
    pub fn on(&self, node: &Node) -> Session {
        Session { node: node.clone(), ..self.clone() }
    }

    /// Has a handler answer a request. Its failure is a failure of the test.
    pub(in crate::user_test) async fn handle<T>(
        &self,
        name: &str,
        request: Value,
        read: fn(Value) -> Result<T>,
    ) -> Option<T> {
        let Shared { program, next_handled, op_timeout, ledger, .. } = &*self.shared;
        ledger.obligations().show(Subject::Outside, name);
        let mut call = self.call("action", name, next_handled.fetch_add(1, Relaxed), *op_timeout);
        call["request"] = request;
        let result = program.ask(None, "action", &call).await.and_then(|answer| match answer.outcome {
            Outcome::Ok => read(answer.value.unwrap_or_default()),
            Outcome::Fail | Outcome::Info => bail!(answer.error.unwrap_or_default()),
        });
        result.map_err(|error| ledger.test_error(format!("the handler of {name} failed: {error:#}"))).ok()
    }

    /// Has the program prepare its data, unless it has done so. A system may accept connections before it works, so a
    /// failure is repeated.
    ///
    /// # Errors
    /// The program has ended, or the set-up did not succeed in time.
    pub async fn set_up(&self, within: Duration) -> Result<()> {
        if self.shared.is_set_up.swap(true, Relaxed) {
            return Ok(());
        }
        let (deadline, mut last) = (Instant::now() + within, anyhow!("it did not answer"));
        while let Ok(answer) = timeout_at(deadline, self.ask("setup", "", 1, within)).await {
            match answer? {
                Answer { outcome: Outcome::Ok, .. } => return Ok(()),
                Answer { error, .. } => last = anyhow!(error.unwrap_or_default()),
            }
            sleep(RETRY).await;
        }
        Err(last.context(format!("it did not succeed within {} s", within.as_secs())))
    }

    /// Waits until the program has answered all actions, also those that have timed out.
    pub async fn all_answered(&self) {
        drop(self.shared.unanswered.write().await);
    }

    /// The rules that the program has announced. Clients connect to the `serving` nodes.
    pub fn rules(&self, serving: &[NodeHandle]) -> Vec<Polled> {
        let stem = node_names::order(&self.node.name).0;
        let own: Vec<NodeHandle> =
            serving.iter().filter(|node| node_names::order(node.name()).0 == stem).cloned().collect();
        let replicas = replicas(&self.shared.nodes, &own);
        let polled = self.shared.test.catalog.rules.iter().filter_map(|announced| {
            let (session, rule, timing) = (self.clone(), announced.rule.clone(), announced.timing().ok()?);
            let own = own.clone();
            Some(Polled::new(rule.clone(), timing, replicas.clone(), move |number, replica| {
                let node = own[replica.unwrap_or_default() % own.len()].node.clone();
                Session { node, replica, ..session.clone() }.evaluate(rule.clone(), number, timing.timeout)
            }))
        });
        polled.collect()
    }

    async fn evaluate(self, rule: Rule, number: u64, limit: Duration) -> Result<Evaluation> {
        let answer = self.ask("rule", &rule.name, number, limit).await?;
        ensure!(matches!(answer.outcome, Outcome::Ok), answer.error.unwrap_or_default());
        let result = Assertion::deserialize(answer.value.unwrap_or_default());
        Ok(result.context("the answer to a rule")?.evaluation(rule, &self.shared.sources))
    }

    async fn ask(&self, f: &str, name: &str, number: u64, limit: Duration) -> Result<Answer> {
        self.shared.program.ask(None, f, &self.call(f, name, number, limit)).await
    }

    /// The value of a request.
    fn call(&self, f: &str, name: &str, number: u64, limit: Duration) -> Value {
        let mut hasher = DefaultHasher::new();
        (self.shared.seed, f, name, number).hash(&mut hasher);
        // JavaScript's numbers have 53 bits.
        let (seed, timeout_s) = (hasher.finish() >> 16, limit.as_secs_f64() * TIME_SHARE);
        let Shared { nodes, locate, first_ips, .. } = &*self.shared;
        let ip = locate(&self.node).to_string();
        let mut value =
            json!({ "name": name, "number": number, "seed": seed, "ip": ip, "timeout_s": timeout_s });
        if nodes
            .iter()
            .zip(first_ips)
            .any(|(handle, first)| !handle.is_member() || locate(&handle.node) != *first)
        {
            value["nodes"] = json!(addresses(nodes, locate, NodeHandle::is_member));
        }
        if let Some(replica) = self.replica {
            value["replica"] = replica.into();
        }
        value
    }
}

#[async_trait]
impl Client for Session {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        Ok(Box::new(self.on(node)))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let number = op.value.as_u64().context("a test program performs only its own actions")?;
        let (session, name, open) =
            (self.clone(), op.f.clone(), self.shared.unanswered.clone().read_owned().await);
        let answer = tokio::spawn(async move {
            let _open = open;
            session.ask("action", &name, number, session.shared.op_timeout).await
        });
        let answer = answer.await??;
        self.lost_node = answer.lost_node();
        // An action that returns nothing has the result null. Without a result, an operation keeps its number.
        let value = match answer.outcome {
            Outcome::Ok => Some(answer.value.unwrap_or_default()),
            Outcome::Fail | Outcome::Info => answer.value(op),
        };
        let value = value.map(|value| match value.to_string() {
            text if text.len() > VALUE_CHARS => shortened(&text, VALUE_CHARS).into(),
            _ => value,
        });
        let error = answer.error.map(|error| shortened(&error, ERROR_CHARS));
        Ok(Completion { kind: answer.outcome.into(), value, error })
    }

    fn lost_node(&self) -> bool {
        self.lost_node
    }
}

/// The result of a rule, in an answer or in a line of its own.
#[derive(Deserialize)]
struct Assertion {
    holds: bool,
    #[serde(default)]
    details: Value,
    source: Option<String>,
    /// The line that called the helper with the assertion.
    caller: Option<String>,
}

impl Assertion {
    fn evaluation(self, mut rule: Rule, sources: &Sources) -> Evaluation {
        let holds = self.holds && rule.kind != RuleKind::Never;
        let place = self.source.as_deref().filter(|_| !holds && rule.kind != RuleKind::Sometimes);
        let places = place.into_iter().flat_map(|place| self.caller.as_deref().into_iter().chain([place]));
        let assertion = Vec::from_iter(places.map(|place| sources.line_at(place))).join(" > ");
        rule.source = self.source.or(rule.source);
        let mut evaluation = Evaluation::new(rule, if holds { Truth::True } else { Truth::False });
        (evaluation.details, evaluation.assertion) = (self.details, assertion);
        evaluation
    }
}

/// A line that answers no request.
#[derive(Deserialize)]
#[serde(untagged)]
enum Report {
    Assertion {
        rule: String,
        kind: RuleKind,
        #[serde(flatten)]
        result: Assertion,
    },
    Bug {
        bug: String,
    },
}

/// Passes the assertions and the failures of the program to the ledger.
struct Reports(Ledger, Sources);

impl Listener for Reports {
    fn line(&mut self, line: &str) -> Result<Option<Answer>> {
        match serde_json::from_str(line) {
            Ok(Report::Assertion { kind: RuleKind::Eventually, rule, .. }) => {
                bail!("the test program must announce the rule {rule:?}, because its kind is `eventually`")
            }
            Ok(Report::Assertion { rule, kind, result }) => {
                self.0.record(result.evaluation(Rule::new(rule, kind), &self.1));
                Ok(None)
            }
            Ok(Report::Bug { bug }) => bail!("the test program has a bug: {bug}"),
            Err(_) => Answer::parse(line).map(Some),
        }
    }

    fn ended(&mut self, why: &str) {
        self.0.test_error(why);
    }
}
