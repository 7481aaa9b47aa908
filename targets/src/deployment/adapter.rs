//! A client that is an external program: one process per client, with JSON lines on its standard input and output.
//!
//! The program gets the node's address in `SQUALL_IP`, the node's name in `SQUALL_NODE`, the op set in `SQUALL_OP_SET`
//! and the name of the run in `SQUALL_RUN`. It receives one operation at a time:
//!
//! ```text
//! {"id":1,"f":"write","value":[3,7]}
//! {"id":1,"type":"ok"}
//! {"id":2,"f":"read","value":[3,null]}
//! {"id":2,"type":"ok","value":[3,7]}
//! {"id":3,"f":"cas","value":[3,[1,2]]}
//! {"id":3,"type":"fail","error":"no match"}
//! ```
//!
//! Before the run's clock starts, the program receives a read that is not recorded, which gives it time to load. `type`
//! is `ok`, `fail` (the operation had no effect and never will) or `info` (the outcome is unknown). If the program
//! exits or prints anything else, the operation is `info`. After an `info`, and after a `fail` whose error is a refused
//! connection or that has `"lost_node":true`, the program is stopped and a new one is started for the next node. The
//! program's standard error is stored with the node's logs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use squall_history::{CLIENT_MISTAKE, Op};
use squall_workloads::client::Loading;
use squall_workloads::{Client, Completion, Node, OpSet};
use tokio::process::Command;

use crate::clients::endpoints::Endpoints;
use crate::clients::program::{Answer, Broken, Outcome, Program, Seat, SharedPrograms};
use crate::step::places::host_name;

pub(super) struct Adapter {
    argv: Vec<String>,
    /// `argv` with the placeholders filled in for each node, with its name, in the order of the cluster.
    argv_by_node: Arc<Vec<(String, Vec<String>)>>,
    op_set: String,
    /// The name of the run, which the program uses in its keys.
    run: String,
    folder: PathBuf,
    /// The destination of the program's standard error: `<node>/client-<number>.log`.
    logs: Option<Arc<Logs>>,
    /// The nodes' client addresses, if the user gave any.
    endpoints: Endpoints,
    /// The running shared programs. `None` unless clients share programs.
    shared: Option<Arc<SharedPrograms>>,
    program: Option<Served>,
    lost_node: bool,
}

/// The program that serves a client: a dedicated one, or a slot in a shared one.
enum Served {
    Alone(Box<Program>),
    Shared(Seat),
}

impl Served {
    async fn ask(&mut self, op: &Op) -> Result<Answer> {
        match self {
            Served::Alone(program) => program.ask(op).await,
            Served::Shared(seat) => seat.ask(op).await,
        }
    }
}

struct Logs {
    dir: PathBuf,
    /// The number of programs started so far.
    started: AtomicUsize,
}

impl Logs {
    fn next(&self, node: &Node) -> PathBuf {
        let number = self.started.fetch_add(1, Ordering::Relaxed) + 1;
        self.dir.join(&node.name).join(format!("client-{number}.log"))
    }
}

impl Adapter {
    pub(super) fn new(argv: Vec<String>, op_set: &str, folder: PathBuf) -> Adapter {
        let (op_set, run) = (op_set.to_owned(), String::new());
        let (argv_by_node, logs, endpoints, shared) = Default::default();
        Adapter {
            argv,
            argv_by_node,
            op_set,
            run,
            folder,
            logs,
            endpoints,
            shared,
            program: None,
            lost_node: false,
        }
    }

    /// Sets a separate command line for each of these nodes.
    pub(super) fn with_argv_by_node(self, argv: Vec<(String, Vec<String>)>) -> Adapter {
        Adapter { argv_by_node: Arc::new(argv), ..self }
    }

    /// Sets the name of the run.
    pub(super) fn of_run(self, run: &str) -> Adapter {
        Adapter { run: run.to_owned(), ..self }
    }

    /// Sets the nodes' client addresses.
    pub(super) fn at(self, endpoints: Endpoints) -> Adapter {
        Adapter { endpoints, ..self }
    }

    /// Stores the programs' standard error below `dir`, in one folder per node.
    pub(super) fn logging(self, dir: &Path) -> Adapter {
        let logs = Logs { dir: dir.to_owned(), started: AtomicUsize::new(0) };
        Adapter { logs: Some(Arc::new(logs)), ..self }
    }

    /// If `shared` is set, one program serves all clients of a node.
    pub(super) fn sharing(self, shared: bool) -> Adapter {
        Adapter { shared: shared.then(Arc::default), ..self }
    }

    fn start(&self, node: &Node) -> Result<Program> {
        let own = self.argv_by_node.iter().find(|(name, _)| *name == node.name);
        let argv = own.map_or(&self.argv, |(_, argv)| argv);
        let [program, arguments @ ..] = argv.as_slice() else { bail!("the client has no program") };
        let address = self.endpoints.given(node);
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(&self.folder)
            .env("SQUALL_IP", address.map_or(node.ip, |address| address.ip()).to_string())
            .envs(address.map(|address| ("SQUALL_PORT", address.port().to_string())))
            .env("SQUALL_NODE", host_name(node, self.argv_by_node.iter().map(|(name, _)| name)))
            .env("SQUALL_OP_SET", &self.op_set)
            .env("SQUALL_RUN", &self.run);
        Program::start(argv, &mut command, self.logs.as_ref().map(|logs| logs.next(node)))
    }
}

#[async_trait]
impl Client for Adapter {
    async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
        let program = match &self.shared {
            Some(shared) => Served::Shared(shared.open(node, || self.start(node))?),
            None => Served::Alone(Box::new(self.start(node)?)),
        };
        Ok(Box::new(Adapter {
            program: Some(program),
            argv_by_node: self.argv_by_node.clone(),
            logs: self.logs.clone(),
            endpoints: self.endpoints.clone(),
            shared: self.shared.clone(),
            ..Adapter::new(self.argv.clone(), &self.op_set, self.folder.clone()).of_run(&self.run)
        }))
    }

    async fn invoke(&mut self, op: &Op) -> Result<Completion> {
        let answer = match self.program.as_mut().context("the client is not open")?.ask(op).await {
            Err(error) if error.downcast_ref::<Broken>().is_some_and(|broken| broken.is_mistake) => {
                bail!("{CLIENT_MISTAKE}{error}")
            }
            answer => answer?,
        };
        self.lost_node = answer.lost_node();
        if let Some(mistake) = answer.mistake() {
            bail!("{CLIENT_MISTAKE}{mistake}");
        }
        let value = answer.value(op);
        Ok(Completion { kind: answer.outcome.into(), value, error: answer.error })
    }

    /// Waits until the program has loaded, which any answer proves. The probe is a read-only operation. If the op set
    /// has none, a dedicated program is not probed, and a shared one receives `ready`.
    async fn ready(&mut self) -> Result<()> {
        let known = OpSet::find(&self.op_set).and_then(OpSet::question);
        let Some(probe) = known.or_else(|| self.shared.as_ref().map(|_| Op::new("ready"))) else {
            return Ok(());
        };
        let program = self.program.as_mut().context("the client is not open")?;
        program.ask(&probe).await.map(drop)
    }

    /// Sends the node's address to the program, which answers once it has switched to that node.
    async fn move_to(&mut self, node: &Node) -> Result<()> {
        let program = self.program.as_mut().context("the client is not open")?;
        let answer = program.ask(&Op::new("move").value(node.ip.to_string())).await?;
        match answer.outcome {
            Outcome::Ok => Ok(()),
            Outcome::Fail | Outcome::Info => {
                bail!(answer.error.unwrap_or_else(|| "the client did not switch nodes".to_owned()))
            }
        }
    }

    /// Sends the operation `clean` to the program.
    async fn clean_up(&mut self) -> Result<bool> {
        let program = self.program.as_mut().context("the client is not open")?;
        Ok(matches!(program.ask(&Op::new("clean")).await?.outcome, Outcome::Ok))
    }

    fn loading(&self) -> Option<Loading> {
        let intake = self.program.as_ref().map(|served| match served {
            Served::Alone(program) => program.intake(),
            Served::Shared(seat) => seat.intake(),
        });
        Some(Box::new(move || intake.as_ref().is_none_or(|intake| !intake.has_begun())))
    }

    fn lost_node(&self) -> bool {
        self.lost_node
    }

    async fn close(&mut self) {
        if let Some(Served::Alone(program)) = self.program.take() {
            program.close().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    async fn ask(script: &str, times: usize) -> Vec<Result<Completion, String>> {
        let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
        let adapter = Adapter::new(argv, "register", std::env::temp_dir()).of_run("run 7");
        let mut client = adapter.open(&Node::new("n1", [127, 0, 0, 1])).await.unwrap();
        let mut answers = Vec::new();
        for _ in 0..times {
            let op = Op::new("read").value(json!([1, null]));
            answers.push(client.invoke(&op).await.map_err(|error| format!("{error:#}")));
        }
        client.close().await;
        answers
    }

    #[tokio::test]
    async fn a_program_answers_line_by_line() {
        let script = r#"n=0; while read -r line; do n=$((n+1));
            case "$line" in '{"id":'$n',"f":"read","value":[1,null]}')
            echo "{\"id\":$n,\"type\":\"ok\",\"value\":[1,\"$SQUALL_NODE $SQUALL_IP $SQUALL_OP_SET $SQUALL_RUN\"]}";;
            esac; done"#;
        let answer = Ok(Completion::value(json!([1, "n1 127.0.0.1 register run 7"])));
        assert_eq!(ask(script, 2).await, [answer.clone(), answer]);
        let script = r#"read -r a; echo '{"id":1,"type":"fail","error":"no match"}'; read -r a"#;
        assert_eq!(ask(script, 1).await, [Ok(Completion::fail("no match"))]);
    }

    /// The second request is answered before the first, and each client gets its own answer.
    #[tokio::test]
    async fn clients_share_a_program_and_do_not_wait_for_each_other() {
        let script = r#"read -r a; read -r b; echo '{"id":2,"type":"ok","value":'"${b##*:}";
            echo '{"id":1,"type":"ok","value":'"${a##*:}"
            read -r c; case "$c" in *close*) echo gone >&2; exit 3;; esac"#;
        let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
        let prototype = Adapter::new(argv, "set", std::env::temp_dir()).sharing(true);
        let node = Node::new("n1", [127, 0, 0, 1]);
        let (mut one, mut two) = (prototype.open(&node).await.unwrap(), prototype.open(&node).await.unwrap());
        let op = Op::new("read");
        let (first, second) = tokio::join!(one.invoke(&op), two.invoke(&op));
        assert_eq!((first.unwrap(), second.unwrap()), (Completion::value(1), Completion::value(2)));
        two.close().await;
        let error = one.invoke(&op).await.unwrap_err().to_string();
        assert_eq!(error, "the client ended (exit status: 3): gone");
        // Another program takes its place.
        let mut three = prototype.open(&node).await.unwrap();
        let (one, three) =
            tokio::join!(three.invoke(&op), async { prototype.open(&node).await.unwrap().invoke(&op).await });
        assert_eq!((one.unwrap(), three.unwrap()), (Completion::value(3), Completion::value(4)));
    }

    /// Regression test: an empty queue was reported as a client error.
    #[tokio::test]
    async fn a_null_value_means_an_empty_queue_only_for_a_dequeue() {
        let script = r#"read -r a; echo '{"id":1,"type":"ok","value":null}';
            read -r a; echo '{"id":2,"type":"ok","value":null}'"#;
        let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
        let mut client = Adapter::new(argv, "queue", std::env::temp_dir())
            .open(&Node::new("n1", [127, 0, 0, 1]))
            .await
            .unwrap();
        assert_eq!(client.invoke(&Op::new("dequeue")).await.unwrap(), Completion::value(json!(null)));
        assert_eq!(client.invoke(&Op::new("enqueue").value(1)).await.unwrap(), Completion::ok());
    }

    #[tokio::test]
    async fn a_program_moves_to_another_node() {
        let script = r#"while read -r line; do case "$line" in
            '{"id":1,"f":"move","value":"127.0.0.2"}') echo '{"id":1,"type":"ok"}';;
            *) echo '{"id":2,"type":"fail","error":"it is gone"}';; esac; done"#;
        let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
        let adapter = Adapter::new(argv, "register-session", std::env::temp_dir());
        let mut client = adapter.open(&Node::new("n1", [127, 0, 0, 1])).await.unwrap();
        client.move_to(&Node::new("n2", [127, 0, 0, 2])).await.unwrap();
        let error = client.move_to(&Node::new("n3", [127, 0, 0, 3])).await.unwrap_err();
        assert_eq!(error.to_string(), "it is gone");
        client.close().await;
    }

    #[tokio::test]
    async fn a_program_can_report_that_its_node_is_lost() {
        let lost = async |answer: &str| {
            let argv =
                ["sh", "-c", &format!("read -r a; echo '{{\"id\":1,{answer}}}'")].map(str::to_owned).to_vec();
            let adapter = Adapter::new(argv, "register", std::env::temp_dir());
            let mut client = adapter.open(&Node::new("n1", [127, 0, 0, 1])).await.unwrap();
            client.invoke(&Op::new("read")).await.unwrap();
            client.lost_node()
        };
        assert!(lost(r#""type":"fail","error":"[Errno 111] Connection refused""#).await);
        assert!(lost(r#""type":"fail","error":"timed out","lost_node":true"#).await);
        assert!(!lost(r#""type":"fail","error":"no match""#).await);
        assert!(!lost(r#""type":"ok""#).await);
    }

    #[tokio::test]
    async fn a_late_answer_to_an_older_probe_is_ignored() {
        let script = r#"read -r a; echo '{"id":1,"type":"info"}';
            read -r a; echo '{"id":1,"type":"ok"}'; echo '{"id":2,"type":"ok"}'"#;
        assert_eq!(ask(script, 2).await[1], Ok(Completion::ok()));
    }

    #[tokio::test]
    async fn a_missing_or_malformed_answer_is_an_error_with_its_cause() {
        let error = async |script| ask(script, 1).await.remove(0).unwrap_err();
        assert_eq!(
            error("echo no such module >&2; exit 7").await,
            "the client ended (exit status: 7): no such module"
        );
        assert_eq!(
            error("exec >&- 2>&-; sleep 60").await,
            "the client ended (its output is closed): no error output"
        );
        assert!(error("read -r a; echo hello").await.contains("a line of JSON, not \"hello\""));
        assert!(error(r#"read -r a; echo '{"id":9,"type":"ok"}'"#).await.contains("id of any request"));
        assert!(error(r#"read -r a; echo '{"id":1,"type":"done"}'"#).await.contains("done"));
    }

    /// Regression test: a client that died of a garbled value, or reported that as `fail`, hid the store's bug.
    #[tokio::test]
    async fn an_exception_is_a_mistake_unless_a_connection_was_lost() {
        let mut cases = vec![
            ("kill -SEGV $$", Some("SIGSEGV")),
            ("kill -KILL $$", None),
            ("echo no leader >&2; exit 1", None),
            ("printf 'panic: garbled\n\ngoroutine 7 [running]:\nmain.read()\n' >&2; exit 2", Some("garbled")),
            (r#"echo '{"id":1,"type":"fail","error":"TypeError(7)"}'"#, Some("TypeError(7)")),
            (r#"echo '{"id":1,"type":"fail","error":"TypeError: fetch failed"}'"#, None),
            (r#"echo '{"id":1,"type":"info","error":"NotPrimaryError(7)"}'"#, None),
        ];
        if squall_testkit::has(&["python3", "node"]) {
            cases.extend([
                ("python3 -c 'raise RuntimeError(\"garbled\")'", Some("RuntimeError: garbled")),
                ("python3 -c 'raise ConnectionResetError(104)'", None),
                ("python3 -c 'import json; json.loads(\"\")'", None),
                ("node -e 'null.size'", Some("TypeError")),
                ("node -e 'throw new Error(\"read ECONNRESET\")'", None),
            ]);
        }
        for (script, quoted) in cases {
            let error = ask(script, 1).await.remove(0).err().unwrap_or_default();
            assert_eq!(error.starts_with(CLIENT_MISTAKE), quoted.is_some(), "{script}: {error}");
            assert!(error.contains(quoted.unwrap_or_default()), "{script}: {error}");
        }
    }

    /// Regression test: a program that logged to its standard error blocked after 64 KiB.
    #[tokio::test]
    async fn the_standard_error_of_a_program_is_logged_at_any_length() {
        let logs = tempfile::tempdir().unwrap();
        let script = r#"read -r a; yes | head -c 300000 >&2; echo "and an end" >&2;
            echo '{"id":1,"type":"ok"}'; read -r a"#;
        let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
        let adapter = Adapter::new(argv, "set", std::env::temp_dir()).logging(logs.path());
        let mut client = adapter.open(&Node::new("n1", [127, 0, 0, 1])).await.unwrap();
        assert_eq!(client.invoke(&Op::new("read")).await.unwrap(), Completion::ok());
        let error = client.invoke(&Op::new("read")).await.unwrap_err();
        assert_eq!(error.to_string(), "the client ended (exit status: 0): and an end");
        let log = std::fs::read(logs.path().join("n1/client-1.log")).unwrap();
        assert_eq!(log.len(), 300_000 + "and an end\n".len());
    }

    #[tokio::test]
    async fn a_missing_program_is_reported() {
        let adapter = Adapter::new(vec!["./no-such-client".to_owned()], "set", std::env::temp_dir());
        let error = adapter.open(&Node::new("n1", [127, 0, 0, 1])).await.err().unwrap();
        assert!(format!("{error:#}").contains("starting the client ./no-such-client"), "{error:#}");
    }
}
