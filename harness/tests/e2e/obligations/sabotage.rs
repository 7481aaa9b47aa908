//! Each way to state a rule or a load, in each environment, on one small system: intact, and with the system, the test
//! or the fault sabotaged. By day each way gets one environment, and at night all.

use std::fs;
use std::process::Command;

use squall_testkit::{has, ports, runs_long_tests};

use super::{SHELF, program};
use crate::squall::{Folder, SQUALL, Said, ended};
use crate::sshd::{self, Machines};

/// Requests the path `$3` from the server at `$1` and `$2`.
const GET: &str = "exec 3<> /dev/tcp/$1/$2 && echo GET /$3 >&3 && grep fine <&3";

#[derive(Clone, Copy, Debug)]
enum Way {
    /// The keys of a `[[rule]]`, and of a `[[load]]`.
    Rule(&'static str),
    Load(&'static str),
    /// A function of a test program.
    Program(&'static str),
}

/// The ways that ask for `/order` notice a system that `jams`, and the others one that `spoils`.
const WAYS: [Way; 17] = [
    Way::Rule("in = 'shelf', run = 'bash {folder}/get {ip} PORT audit'"),
    Way::Rule("exec = 'bash {folder}/get {ip} PORT audit', within = '2s'"),
    Way::Rule("run = 'bash get {ip} PORT audit'"),
    Way::Rule("run = 'bash get {ip} PORT audit', within = '2s'"),
    Way::Load("in = 'shelf', run = 'bash {folder}/get {ip} PORT order'"),
    Way::Rule("url = 'http://{ip}:PORT/assert/always'"),
    Way::Rule("url = 'http://{ip}:PORT/audit'"),
    Way::Rule("tcp = PORT, say = 'GET /audit', contains = 'fine'"),
    Way::Load("run = 'bash get {ip} PORT order'"),
    Way::Load("run = 'for _ in $(seq 50); do bash get {ip} PORT order && exit; sleep 0.1; done; false'"),
    Way::Load("url = 'http://{ip}:PORT/order'"),
    Way::Load("tcp = PORT, say = 'GET /order', contains = 'fine'"),
    Way::Program("@always\ndef own(t): assert t.http('GET', ':PORT/audit').status == 200"),
    Way::Program("@eventually(within=2)\ndef own(t): return t.http('GET', ':PORT/audit').status == 200"),
    Way::Program("@action\ndef own(t): assert t.http('GET', 'n2:PORT/audit').status == 200"),
    Way::Program("@action\ndef own(t): t.http('GET', ':PORT/order')"),
    Way::Program("@action\ndef own(t): t.always(t.http('GET', 'n2:PORT/audit').status == 200, 'audit')"),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Sabotage {
    Nothing,
    /// A restart breaks one replica's audit, or all orders.
    System,
    /// After a restart most orders fail, but not all.
    Recovery,
    /// The test asks the wrong port.
    Test,
    /// The fault never comes.
    Fault,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Environment {
    Local,
    Deterministic,
    Ssh,
    Running,
}

impl Way {
    fn text(self) -> &'static str {
        let (Way::Rule(text) | Way::Load(text) | Way::Program(text)) = self;
        text
    }

    /// The table of environments has the refusals of the others.
    fn is_offered_in(self, environment: Environment) -> bool {
        let is_on_node = ["in = ", "exec = ", "/assert/"].iter().any(|key| self.text().contains(key));
        !is_on_node || matches!(environment, Environment::Local | Environment::Deterministic)
    }

    /// Writes the files of a cell, and returns the system's flaw. Something else that works is always beside the way,
    /// so that the run does not fail merely for being empty.
    fn write(self, sabotage: Sabotage, folder: &Folder, system: &str, port: u16) -> &'static str {
        let port = if sabotage == Sabotage::Test { ports::reserve() } else { port };
        let (text, idle) =
            (self.text().replace("PORT", &port.to_string()), "{ name = 'idle', run = 'true' }");
        let test = match self {
            Way::Rule(_) => format!("load = [{idle}]\nrule = [{idle}, {{ name = 'own', {text} }}]"),
            Way::Load(_) => {
                let is_patient = text.contains("seq");
                format!(
                    "rule = [{idle}]\nload = [{idle}, {{ name = 'own', must-succeed = {is_patient}, {text} }}]"
                )
            }
            Way::Program(_) => "test = 'test.py'".to_owned(),
        };
        let (flaw, nodes) = if text.contains("order") { ("jams", "all") } else { ("spoils", "n2") };
        let at = if sabotage == Sabotage::Fault { "1h" } else { "1s" };
        folder
            .write("kill.toml", format!("step = [{{ at = '{at}', for = '100ms', fault = 'kill@{nodes}' }}]"));
        folder.write("test.py", program(&format!("@action\ndef idle(t): pass\n{text}")));
        folder.write("shelf.toml", format!("{system}\n{test}"));
        folder.write("shelf.py", include_str!("shelf.py"));
        folder.write("get", GET);
        match sabotage {
            Sabotage::System => flaw,
            Sabotage::Recovery => "limps",
            _ => "none",
        }
    }
}

/// Visits the cells of an environment. `run` gets the flags that all environments share.
fn visit(environment: Environment, run: impl Fn(Way, Sabotage, &str) -> Said) {
    let (is_night, mut wrong) = (runs_long_tests(), Vec::new());
    for (nth, way) in WAYS.into_iter().enumerate() {
        if !way.is_offered_in(environment) || !is_night && nth % 4 != environment as usize {
            continue;
        }
        for sabotage in
            [Sabotage::Nothing, Sabotage::System, Sabotage::Recovery, Sabotage::Test, Sabotage::Fault]
        {
            // A load that retries by itself is as successful as before.
            if sabotage == Sabotage::Recovery && (!way.text().contains("order") || way.text().contains("seq"))
            {
                continue;
            }
            let within = if sabotage == Sabotage::Nothing { "30s" } else { "5s" };
            let flags =
                format!("--schedule kill.toml -c 2 --rate 40 --time-limit 2s --recover-within {within}");
            let said = run(way, sabotage, &flags);
            let allowed: &[i32] = match sabotage {
                Sabotage::Nothing => &[0],
                Sabotage::System | Sabotage::Recovery | Sabotage::Test => &[1, 2],
                Sabotage::Fault => &[2],
            };
            println!("{environment:?} {sabotage:?} {}: {way:?}", said.code);
            if !allowed.contains(&said.code) {
                wrong.push((way, sabotage, said));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn visit_local_nodes(environment: Environment, more: &str) {
    visit(environment, |way, sabotage, flags| {
        let folder = Folder::new();
        let flaw = way.write(sabotage, &folder, SHELF, 8080);
        folder.squall_once(&format!("test -t shelf.toml --nodes 2 -o flaw={flaw} {flags} {more}"))
    });
}

#[test]
fn only_intact_cells_are_valid_on_local_nodes() {
    if has(&["python3", "bash"]) {
        visit_local_nodes(Environment::Local, "");
    }
}

#[test]
fn only_intact_cells_are_valid_in_deterministic_runs() {
    if cfg!(target_arch = "x86_64") && has(&["python3", "bash"]) {
        visit_local_nodes(Environment::Deterministic, "--deterministic --seed 1");
    }
}

#[test]
fn only_intact_cells_are_valid_over_ssh() {
    sshd::in_namespaces("obligations::sabotage::only_intact_cells_are_valid_over_ssh", || {
        if has(&["/usr/bin/python3", "bash"]) {
            let machines = Machines::start(2);
            visit(Environment::Ssh, |way, sabotage, flags| {
                let flaw = way.write(sabotage, &machines.folder, SHELF, 8080);
                ended(&mut machines.command(&format!("test -t shelf.toml -o flaw={flaw} {flags}")))
            });
        }
    });
}

/// A folder whose servers are killed when it is dropped.
struct Started(Folder);

impl Drop for Started {
    fn drop(&mut self) {
        for pid in [1, 2]
            .into_iter()
            .flat_map(|id| fs::read_to_string(self.0.path().join(format!("127.0.0.{id}.pid"))))
        {
            let _ = Command::new("sh").args(["-c", &format!("kill {pid}")]).status();
        }
    }
}

#[test]
fn only_intact_cells_are_valid_on_a_running_cluster() {
    if !has(&["python3", "bash"]) {
        return;
    }
    visit(Environment::Running, |way, sabotage, flags| {
        let (Started(folder), port) = (&Started(Folder::new()), ports::reserve());
        let system = format!(
            "running.clients = ['127.0.0.1:{port}', '127.0.0.2:{port}']\nrunning.pids = 'cat 127.0.0.{{id}}.pid'
            running.start = 'bash start 127.0.0.{{id}}'\nrunning.allow = ['kill']\nready.tcp = {port}"
        );
        let flaw = way.write(sabotage, folder, &system, port);
        let start =
            format!("python3 shelf.py $1 {port} {flaw} &\nuntil bash get $1 {port}; do sleep 0.1; done");
        folder.write("start", format!("exec &> /dev/null\n{start}"));
        for ip in ["127.0.0.1", "127.0.0.2"] {
            ended(folder.command("bash").args(["start", ip])).code(0);
        }
        ended(folder.command(SQUALL).args(["test", "--running", "shelf.toml"]).args(flags.split(' ')))
    });
}
