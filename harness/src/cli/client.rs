//! `squall client`: tries out a client. It sends the client one operation of each kind, or the operations that the user
//! types, and compares each answer with that of a correct in-memory store.

use std::io::{BufRead as _, IsTerminal as _, Write as _, stdin};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use serde_json::{Value, json};
use squall_checkers::history::{CAS_MISMATCH, Refusal};
use squall_checkers::{Op, Type};
use squall_targets::Target;
use squall_targets::cluster::local::LocalCluster;
use squall_targets::systems::file::file_of;
use squall_targets::systems::running::{Spec, somebody_accepts};
use squall_targets::target::{Endpoint, RunContext};
use squall_workloads::client::{AtomClient, TimeoutClient, ValidatedClient};
use squall_workloads::{Client, Completion, Node};

use crate::controller::key_cleanup;
use crate::controller::readiness::start_target;
use crate::environment::resolved;
use crate::exit::{BadArgument, Exit, NothingRan};

/// `squall client`.
#[derive(Debug, Args)]
pub(crate) struct ClientArgs {
    /// Target file with the client, or the name of a built-in target.
    #[arg(value_name = "FILE|NAME")]
    pub(crate) target: String,
    /// Operations, such as 'write [1,5]'; `-` reads them from standard input. Without any, one of each kind.
    #[arg(value_name = "OPERATION")]
    pub(crate) operations: Vec<String>,
    /// Workload whose operations to try. By default the first that the client supports.
    #[arg(long, short, value_name = "NAME")]
    pub(crate) workload: Option<String>,
    /// Option of the target.
    #[arg(long, short = 'o', value_name = "KEY=VALUE")]
    pub(crate) option: Vec<String>,
    /// Address of a node of a system that is already running. Without it, the system is started on this machine.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) running: Option<String>,
}

impl ClientArgs {
    /// If the target file describes an already running cluster, checks that the system and the node to use are both
    /// named.
    ///
    /// # Errors
    /// [`BadArgument`], with a message that says what to add.
    pub(super) fn check_running(&self) -> Result<()> {
        let text = file_of(&self.target).and_then(|file| std::fs::read_to_string(file).ok());
        let Some(Ok(Some((spec, says_more)))) = text.map(|text| Spec::read(&text)) else { return Ok(()) };
        let file = &self.target;
        let address = &spec.clients[0];
        if !says_more {
            bail!(BadArgument(format!(
                "{file} does not say which system runs there: name it, as in squall client etcd --running \
                 {address}, or add [client]"
            )));
        }
        if self.running.is_none() {
            bail!(BadArgument(format!(
                "{file} describes an already running cluster: say which node to ask, as in --running {address}"
            )));
        }
        Ok(())
    }
}

/// Time-out of one operation, as in a run.
const OP_TIMEOUT: Duration = Duration::from_secs(5);

/// Sample operations for each op set, at least one of each kind, that show whether a client works.
const SAMPLES: &[(&str, &str)] = &[
    (
        "register",
        "write [1,10]; read [1,null]; read [2,null]; cas [1,[10,11]]; cas [1,[10,12]]; read [1,null]",
    ),
    (
        "register-delete",
        "write [1,10]; cas [1,[10,11]]; cas [1,[10,12]]; read [1,null]; delete [1,null]; read [1,null]",
    ),
    ("register-session", "write [1,10]; read [1,null]; read [2,null]"),
    ("set", "read; add 1; add 2; read"),
    ("set-remove", "add 1; add 2; remove 1; read"),
    ("txn", r#"txn [["append",1,5],["r",1,null]]; txn [["r",2,null],["append",1,6]]; txn [["r",1,null]]"#),
    ("txn-register", r#"txn [["w",1,5],["r",1,null]]; txn [["r",2,null],["w",1,6]]; txn [["r",1,null]]"#),
    ("counter", "read; add 3; add 4; read"),
    ("counter-negative", "read; add 3; add -5; read"),
    ("queue", "enqueue 1; dequeue; dequeue"),
    ("queue-fifo", "enqueue 1; enqueue 2; dequeue; dequeue; dequeue"),
    ("bank", r#"read; transfer {"from":0,"to":1,"amount":3}; read; transfer {"from":0,"to":1,"amount":50}"#),
    ("unique-ids", "generate; generate"),
    ("monotonic", "inc; inc; read"),
    ("lock", "acquire; acquire"),
    ("mutex", "acquire; acquire; release; acquire"),
    ("log", r#"send [["send",0,1]]; assign [0]; poll [["poll"]]"#),
    ("watch", "write 1; watch; write 2; watch"),
    ("jobs", "submit 1; submit 1; read"),
    ("leader", "read; read"),
    ("cached", "read; read"),
    ("broadcast", "broadcast 1; read"),
    ("echo", "echo 1"),
];

/// Op sets in which the system chooses the returned values, so they cannot be compared with the model's.
const CHOSEN: [&str; 6] = ["unique-ids", "lock", "log", "watch", "leader", "cached"];

/// Tries the target's client for an op set. Without `--running`, the system is started in the current cell and writes
/// its logs to `logs`.
pub(super) async fn run(
    target: &dyn Target,
    op_set: &str,
    args: &ClientArgs,
    logs: &Path,
    json: bool,
) -> Result<Exit> {
    // Use fresh keys, so that the client reads nothing left by an earlier invocation.
    let name = format!("client-{}", squall_results::Timestamp::now());
    let mut context = RunContext {
        name: name.clone(),
        op_set: op_set.to_owned(),
        logs: Some(logs.to_owned()),
        ..RunContext::default()
    };
    let (node, cluster) = match &args.running {
        Some(running) => {
            let address = resolved(running)?;
            somebody_accepts(&[address]).await.map_err(|error| NothingRan(format!("{error:#}")))?;
            let node = Node::new("n1", address.ip());
            let host = running.rsplit_once(':').map_or("", |(host, _)| host);
            context.endpoints.push(Endpoint { node: node.clone(), address, host: host.to_owned() });
            target.configure(&context)?;
            (node, None)
        }
        None => {
            target.configure(&context)?;
            let cluster = match target.facts().layout {
                Some(layout) => LocalCluster::start_as(&layout, logs, &[]).await?,
                None => LocalCluster::start(target.nodes().unwrap_or(1), logs, &[]).await?,
            };
            start_target(target, &cluster, logs).await?;
            let serving = (0..cluster.nodes.len()).find(|at| target.serves_clients(*at));
            (cluster.nodes[serving.unwrap_or(0)].node.clone(), Some(cluster))
        }
    };
    let client = ValidatedClient::of(target.client(op_set)?, op_set);
    let mut client = TimeoutClient::new(Box::new(client), OP_TIMEOUT).open(&node).await?;
    let mut trial = Trial {
        op_set,
        model: AtomClient::new().serving(op_set),
        in_step: true,
        has_cas: false,
        runs_already: args.running.is_some(),
        tried: Vec::new(),
        json,
    };
    let mut has_written = false;
    let tried = async {
        client.ready().await.context("the client cannot work")?;
        has_written = args.running.is_some();
        client.setup().await.context("the client's setup failed")?;
        trial.try_all(client.as_mut(), &args.operations).await
    };
    let tried = tried.await;
    client.close().await;
    if has_written {
        let client = target.client(op_set)?;
        let removed = key_cleanup::remove(client.as_ref(), std::iter::once(&node)).await;
        if !removed.as_ref().is_ok_and(|&removed| removed) {
            let why = removed
                .err()
                .map_or_else(|| "the client cannot remove them".to_owned(), |error| format!("{error:#}"));
            eprintln!("warning  the keys with {name} in their names are still there: {why}");
        }
    }
    if let Some(cluster) = cluster {
        cluster.close().await;
    }
    tried?;
    trial.end()
}

struct Trial<'a> {
    op_set: &'a str,
    /// A correct store, which supplies the expected answers.
    model: AtomClient,
    /// Whether the system was already running, and so may hold data that others wrote.
    runs_already: bool,
    /// Whether `model` is still known to be in the same state as the system.
    in_step: bool,
    /// Whether a cas has succeeded.
    has_cas: bool,
    tried: Vec<Value>,
    json: bool,
}

impl Trial<'_> {
    async fn try_all(&mut self, client: &mut dyn Client, operations: &[String]) -> Result<()> {
        if operations.iter().any(|operation| operation == "-") {
            return self.run_interactively(client).await;
        }
        let sample = SAMPLES.iter().find(|(op_set, _)| *op_set == self.op_set).map(|(_, sample)| *sample);
        let operations: Vec<&str> = match (operations, sample) {
            ([], Some(sample)) => sample.split("; ").collect(),
            ([], None) => {
                bail!(BadArgument(format!(
                    "op set {} has no sample operations: give some as arguments",
                    self.op_set
                )))
            }
            (given, _) => given.iter().map(String::as_str).collect(),
        };
        for operation in operations {
            let op = parse(operation).map_err(BadArgument)?;
            if !self.try_one(client, &op).await {
                // The client has exited or its answer cannot be parsed; further operations would fail the same way.
                break;
            }
        }
        Ok(())
    }

    /// Reads operations from standard input, one per line, and tries each.
    async fn run_interactively(&mut self, client: &mut dyn Client) -> Result<()> {
        let asks = stdin().is_terminal() && !self.json;
        loop {
            if asks {
                print!("> ");
                std::io::stdout().flush()?;
            }
            let mut line = String::new();
            if stdin().lock().read_line(&mut line)? == 0 {
                return Ok(());
            }
            match parse(line.trim()) {
                Ok(op) => {
                    self.try_one(client, &op).await;
                }
                Err(_) if line.trim().is_empty() => {}
                Err(error) => eprintln!("{error}"),
            }
        }
    }

    /// Tries one operation and records the result. Returns whether the client answered at all.
    async fn try_one(&mut self, client: &mut dyn Client, op: &Op) -> bool {
        let answer = client.invoke(op).await;
        let refusal = answer.as_ref().ok().filter(|answer| answer.kind == Type::Fail && !client.lost_node());
        // Many stores have no cas. The model must not apply one that the client never sent.
        let lacks_cas = refusal.is_some_and(|refusal| {
            op.f == "cas"
                && !self.has_cas
                && refusal.error.as_deref().and_then(Refusal::of) != Some(Refusal::Mismatch)
        });
        let expected = if lacks_cas { None } else { self.model.try_apply(op) };
        let is_unsupported = refusal.is_some() && expected.is_none();
        self.has_cas |= op.f == "cas" && answer.as_ref().is_ok_and(|answer| answer.kind == Type::Ok);
        let mistake = match &answer {
            Ok(answer) => {
                expected.as_ref().and_then(|expected| self.mistake(op, answer, expected, client.lost_node()))
            }
            Err(error) => Some(format!("{error:#}")),
        };
        self.in_step &= answer.as_ref().is_ok_and(|answer| {
            answer.kind == expected.as_ref().map_or(Type::Fail, |expected| expected.kind)
        });
        let asked = match &op.value {
            Value::Null => op.f.to_string(),
            value => format!("{} {value}", op.f),
        };
        let has_answered = answer.is_ok();
        let said = answer.map_or_else(|_| "no answer".to_owned(), |answer| in_words(&answer));
        if !self.json {
            println!("{asked:<24} {said}");
            mistake.iter().for_each(|mistake| println!("    wrong: {mistake}"));
            if lacks_cas {
                println!("    not tried: a cas that finds another value fails with \"{CAS_MISMATCH}\"");
            } else if is_unsupported {
                println!("    not tried: {} is not an operation of {}", op.f, self.op_set);
            }
        }
        self.tried.push(
            json!({ "operation": asked, "answer": said, "mistake": mistake, "tried": !is_unsupported }),
        );
        has_answered
    }

    /// Describes how `answer` is wrong, as far as a comparison with the model's answer can show.
    fn mistake(
        &self,
        op: &Op,
        answer: &Completion,
        expected: &Completion,
        lost_node: bool,
    ) -> Option<String> {
        let error = answer.error.as_deref().unwrap_or("it does not say why");
        match (answer.kind, expected.kind) {
            (Type::Fail, _) if lost_node => Some(format!("the client found no node: {error}")),
            (Type::Info | Type::Invoke, _) => Some(format!(
                "the outcome is unknown ({error}): without faults the answer must be ok or fail"
            )),
            (Type::Fail, Type::Ok) if self.in_step => {
                Some(format!("it failed, but should have succeeded: {error}"))
            }
            (Type::Ok, Type::Fail) if self.in_step => {
                let why = expected.error.as_deref().unwrap_or_default();
                Some(format!(
                    "it must fail ({why}), and answered ok: the system or the client did what it must not"
                ))
            }
            (Type::Ok, Type::Ok) if self.in_step && !CHOSEN.contains(&self.op_set) => {
                let answer = answer.value.as_ref()?;
                let expected = expected.value.as_ref()?;
                let left = match self.runs_already {
                    true => "; if an earlier run left this, put SQUALL_RUN into your keys",
                    false => "",
                };
                (normal(op, answer) != normal(op, expected))
                    .then(|| format!("the earlier operations imply {expected}{left}"))
            }
            _ => None,
        }
    }

    fn end(self) -> Result<Exit> {
        let counted = self.tried.iter().filter(|tried| tried["tried"] == true);
        let right = counted.clone().filter(|tried| tried["mistake"].is_null()).count();
        let all = counted.count();
        if self.json {
            println!("{}", serde_json::to_string_pretty(&self.tried)?);
        } else {
            let untried = match self.tried.len() - all {
                0 => String::new(),
                1 => "; the client did not try 1 operation".to_owned(),
                count => format!("; the client did not try {count} operations"),
            };
            println!("{right} of {all} answers are right{untried}");
        }
        Ok(if all == 0 {
            Exit::NothingRan
        } else if right == all {
            Exit::Valid
        } else {
            Exit::Invalid
        })
    }
}

/// Normalises a value so that equivalent answers compare equal: sets are unordered, and a list that was never written
/// may be empty or null.
fn normal(op: &Op, value: &Value) -> Value {
    match value {
        Value::Array(items) if items.is_empty() => Value::Null,
        Value::Array(items) => {
            let mut items: Vec<Value> = items.iter().map(|item| normal(op, item)).collect();
            if op.f == "read" && op.value.is_null() {
                items.sort_by_key(Value::to_string);
            }
            items.into()
        }
        other => other.clone(),
    }
}

fn in_words(answer: &Completion) -> String {
    let words = [
        Some(answer.kind.name().to_owned()),
        answer.value.as_ref().map(Value::to_string),
        answer.error.clone(),
    ];
    words.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn parse(text: &str) -> Result<Op, String> {
    let (f, value) = text.split_once(' ').unwrap_or((text, "null"));
    let value: Value = serde_json::from_str(value).map_err(|error| {
        format!("an operation is a word and a value in JSON, such as 'write [1,5]', not {text:?}: {error}")
    })?;
    if f.is_empty() {
        Err("an operation is a word and an optional value, such as 'write [1,5]'".to_owned())
    } else {
        Ok(Op::new(f.to_owned()).value(value))
    }
}

#[cfg(test)]
mod tests {
    use squall_workloads::op_set::OP_SETS;

    use super::*;

    /// Returns the mistakes reported for a client that answers correctly, except where `wrong` supplies an answer.
    async fn mistakes(op_set: &str, wrong: impl Fn(&Op) -> Option<Completion>) -> Vec<String> {
        let (store, model) = (AtomClient::new().serving(op_set), AtomClient::new().serving(op_set));
        let mut trial = Trial {
            op_set,
            model,
            in_step: true,
            has_cas: false,
            runs_already: false,
            tried: Vec::new(),
            json: true,
        };
        let sample = SAMPLES.iter().find(|(name, _)| *name == op_set).unwrap().1;
        for operation in sample.split("; ") {
            let op = parse(operation).unwrap();
            let mut answer = Answer(wrong(&op).unwrap_or_else(|| store.apply(&op)));
            trial.try_one(&mut answer, &op).await;
        }
        trial.tried.iter().filter_map(|tried| tried["mistake"].as_str().map(str::to_owned)).collect()
    }

    struct Answer(Completion);

    #[async_trait::async_trait]
    impl Client for Answer {
        async fn open(&self, _: &Node) -> Result<Box<dyn Client>> {
            bail!("it is open")
        }

        async fn invoke(&mut self, _: &Op) -> Result<Completion> {
            Ok(self.0.clone())
        }
    }

    #[tokio::test]
    async fn every_op_set_has_a_sample_that_a_correct_client_passes() {
        for op_set in OP_SETS {
            assert_eq!(mistakes(op_set.name, |_| None).await, [""; 0], "{}", op_set.name);
        }
    }

    #[tokio::test]
    async fn an_operation_that_the_model_lacks_is_not_judged() {
        let model = AtomClient::new().serving("register");
        let mut trial = Trial {
            op_set: "register",
            model,
            in_step: true,
            has_cas: false,
            runs_already: false,
            tried: Vec::new(),
            json: true,
        };
        trial.try_one(&mut Answer(Completion::ok()), &parse("dance 1").unwrap()).await;
        assert!(trial.tried[0]["mistake"].is_null() && !trial.in_step, "{:?}", trial.tried);
    }

    #[tokio::test]
    async fn each_client_mistake_is_explained() {
        let stale =
            mistakes("register", |op| (op.f == "read").then(|| Completion::value(json!([1, 9])))).await;
        assert!(stale[0].ends_with("imply [1,10]"), "{stale:?}");
        let cas = mistakes("register", |op| (op.f == "cas").then(Completion::ok)).await;
        assert!(cas[0].starts_with("it must fail"), "{cas:?}");
        let add = mistakes("set", |op| (op.f == "add").then(|| Completion::info("timeout"))).await;
        assert!(add[0].contains("the outcome is unknown (timeout)"), "{add:?}");
        let read = mistakes("counter", |op| (op.f == "read").then(|| Completion::fail("refused"))).await;
        assert!(read[0].contains("should have succeeded: refused"), "{read:?}");
    }
}
