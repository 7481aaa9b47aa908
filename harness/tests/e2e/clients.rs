//! Which node each client talks to, and what happens to operations that do not end.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use squall_checkers::{Phase, Type};
use squall_results::RunConfig;
use squall_testkit::{has, skip, tries};

use super::squall::{Folder, RunDir, Said, until};
use super::sshd::{Machines, in_namespaces};

/// A schedule with one kill that lasts for three quarters of a run of `seconds`.
fn one_kill(seconds: u32) -> String {
    let ms = seconds * 1000;
    format!("[[step]]\nat = \"{}ms\"\nfor = \"{}ms\"\nfault = \"kill:one\"\n", ms / 8, ms * 3 / 4)
}

/// The client threads that had an operation acknowledged while the node of the only fault was down.
fn served_meanwhile(run: &RunDir) -> BTreeSet<u32> {
    let config: RunConfig = run.config().try_into().unwrap();
    let fault = |phase| run.faults().into_iter().find(|event| event.phase == phase).unwrap();
    let (killed, healed) = (fault(Phase::Injected), fault(Phase::Healed));
    let (from_ns, to_ns) = (killed.time_ns, healed.began_ns.unwrap_or(healed.time_ns));
    let history = run.history();
    let pairs = history.pairs();
    let mut served = BTreeSet::new();
    for op in history.iter().filter(|op| op.is_client() && op.kind() == Type::Ok) {
        let begun_ns = history.get(pairs.of(op.index()).unwrap()).time_ns();
        if (from_ns..to_ns).contains(&begun_ns) && op.time_ns() < to_ns {
            let node = config.node_of(op.process()).unwrap();
            assert_ne!([node], killed.nodes.as_slice(), "the dead answered process {}", op.process());
            served.insert(config.thread_of(op.process()).unwrap());
        }
    }
    served
}

/// Makes a valid run with one kill, during which exactly `threads` client threads are served. Retries with a longer
/// kill, which a busy machine needs.
fn run_that_serves(folder: &Folder, args: &str, threads: usize) -> RunDir {
    for seconds in tries([4, 12, 36], "too few threads were served during the kill") {
        folder.write("kill.toml", one_kill(seconds));
        folder.squall(&format!("test {args} --nodes 3 --time-limit {seconds}s --schedule kill.toml")).code(0);
        let served = served_meanwhile(&folder.latest());
        assert!(served.len() <= threads, "{served:?}");
        if served.len() == threads {
            return folder.latest();
        }
    }
    panic!("fewer than {threads} threads were served: {args}");
}

#[test]
fn clients_leave_a_node_that_is_down() {
    let folder = Folder::new();
    let moving = run_that_serves(&folder, "-w set", 6);
    // Two threads stay at the node that is down.
    run_that_serves(&folder, "-w set --sticky", 4);
    // The final reads reach every node.
    let config: RunConfig = moving.config().try_into().unwrap();
    let history = moving.history();
    let reads: Vec<_> = history.iter().filter(|op| op.f() == "read" && op.kind() == Type::Ok).collect();
    let last = &reads[reads.len() - 6..];
    let nodes: BTreeSet<&str> = last.iter().map(|op| config.node_of(op.process()).unwrap()).collect();
    assert_eq!(nodes.len(), 3);
}

/// The reference KV as a user-defined target, whose client supports deletes.
const TARGET: &str = r#"
[[process]]
name = "refkv"
argv = ["squall", "refkv", "--id", "{node}", "--cluster", "{cluster}", "--data", "{data}"]
[cluster]
each = "{node}={ip}"
[ready]
url = "http://{ip}:8080/health"
[client]
op-sets = ["register", "register-delete"]
argv = ["perl", "client.pl"]
"#;

/// A client in Perl, which is installed on every Debian system and starts quickly.
const CLIENT: &str = r#"
use IO::Socket::INET;
$| = 1;
while (my $op = <STDIN>) {
    my ($id) = $op =~ /"id":(\d+)/;
    my ($f) = $op =~ /"f":"(\w+)"/;
    my ($key, $argument) = $op =~ /"value":\[(\d+),(.*)\]\}/;
    my ($method, $path, $body) = ("GET", $key, "");
    ($method, $body) = ("PUT", "{\"value\":$argument}") if $f eq "write";
    $method = "DELETE" if $f eq "delete";
    ($method, $path, $body) = ("POST", "$key/cas", "{\"old\":$1,\"new\":$2}") if $argument =~ /\[(.*),(.*)\]/;
    my $answer = "";
    my $socket = IO::Socket::INET->new(PeerAddr => "$ENV{SQUALL_IP}:8080");
    if ($socket) {
        my $length = length $body;
        print $socket "$method /v1/kv/$path HTTP/1.1\r\nHost: kv\r\nConnection: close\r\n",
            "Content-Length: $length\r\n\r\n$body";
        $answer = join "", <$socket>;
    }
    my $outcome = "\"info\",\"error\":\"no answer\"";
    if (!$socket) { $outcome = "\"fail\",\"error\":\"$!\"" }
    elsif ($f eq "read" && $answer =~ /\{"value":(.*)\}/) { $outcome = "\"ok\",\"value\":[$key,$1]" }
    elsif ($f eq "read" && $answer =~ /not-found/) { $outcome = "\"ok\",\"value\":[$key,null]" }
    elsif ($answer =~ /"definite":true/) { $outcome = "\"fail\",\"error\":\"refused by the server\"" }
    elsif ($answer =~ / 200 OK/) { $outcome = "\"ok\"" }
    print "{\"id\":$id,\"type\":$outcome}\n";
}
"#;

/// Whether [`CLIENT`] can run here. Skips the test if not.
fn has_perl() -> bool {
    let loaded = std::process::Command::new("perl").args(["-MIO::Socket::INET", "-e1"]).output();
    let works = loaded.is_ok_and(|output| output.status.success());
    if !works {
        skip("not installed: perl with IO::Socket::INET");
    }
    works
}

#[test]
fn clients_of_a_target_file_leave_a_node_that_is_down_and_may_delete() {
    if !has_perl() {
        return;
    }
    let folder = Folder::new();
    folder.write("kv.toml", TARGET);
    folder.write("client.pl", CLIENT);
    let run = run_that_serves(&folder, "-t kv.toml", 6);
    let deleted = run.history().iter().filter(|op| op.f() == "delete" && op.kind() == Type::Ok).count();
    assert!(deleted > 0);
}

/// A write that timed out may still take effect seconds later, and the history must allow for that.
#[test]
fn a_hundred_clients_with_short_timeouts_record_a_valid_history() {
    if !squall_testkit::runs_long_tests() {
        return;
    }
    for workload in ["append", "register", "set"] {
        let folder = Folder::new();
        let args = format!(
            "test -w {workload} --nodes 3 -c 100 --rate 500 --time-limit 4s -n partition,kill,pause --interval 1s \
             --op-timeout 1s"
        );
        let gave_up = |_: &Said| {
            folder.run().history().iter().any(|op| op.is_client() && op.error() == Some("timeout"))
        };
        let said = folder.squall_until(&args, gave_up).code(0);
        assert!(said.stdout.starts_with("VALID  ") && gave_up(&said), "{said:#?}");
    }
}

/// Runs this client on one node without faults.
fn with_client(folder: &Folder, client: &str, args: &str) -> Said {
    folder.write("kv.toml", TARGET);
    folder.write("client.pl", client);
    folder.squall(&format!("test -t kv.toml --nodes 1 -c 2 --rate 50 --time-limit 2s {args}"))
}

/// Regression: the first operation timed out while the client was loading, so the client was restarted endlessly.
#[test]
fn a_client_may_load_for_longer_than_an_operation_may_take() {
    if !has_perl() {
        return;
    }
    let folder = Folder::new();
    let said = with_client(&folder, &format!("sleep 6;\n{CLIENT}"), "--op-timeout 5s").code(0);
    let took = said.stderr.split_once("clients  took ").and_then(|(_, rest)| rest.split(['.', ' ']).next());
    assert!(took.and_then(|seconds| seconds.parse::<u32>().ok()) >= Some(6), "{said:?}");
    let history = folder.run().history();
    assert!(history.iter().filter(|op| op.is_client()).all(|op| op.kind() != Type::Info), "{said:?}");
    let first = history.iter().find(|op| op.is_client() && op.kind() == Type::Ok).unwrap();
    assert!(first.time_ns() < 6_000_000_000, "the clock began when it had loaded");
}

/// Regression: a client's missing module was reported only in the history.
#[test]
fn a_client_that_cannot_work_ends_the_run_before_it_begins() {
    if !has_perl() {
        return;
    }
    let folder = Folder::new();
    let said = with_client(&folder, "use No::Such::Module;", "").code(4);
    assert!(
        said.stderr.contains("a client of n1 cannot work: the client ended (exit status: 2)"),
        "{said:?}"
    );
}

/// Regression: most stores have no cas, and their runs could never get a better verdict than unknown.
#[test]
fn a_store_without_cas_can_be_valid() {
    if !has_perl() {
        return;
    }
    let folder = Folder::new();
    let parsed = "my ($method, $path, $body)";
    let refuses =
        r#"if ($f eq "cas") { print "{\"id\":$id,\"type\":\"fail\",\"error\":\"no cas\"}\n"; next }"#;
    let client = CLIENT.replace(parsed, &format!("{refuses}\n{parsed}"));
    assert!(with_client(&folder, &client, "").code(0).stdout.starts_with("VALID  "));
    assert!(folder.run().history().iter().any(|op| op.f() == "cas"));
}

/// Regression: the target exited because its port was taken, the clients used the port's owner, and the run was valid.
#[test]
fn a_port_that_answers_before_the_start_stops_the_run() {
    if !has(&["python3"]) || !has_perl() {
        return;
    }
    in_namespaces("clients::a_port_that_answers_before_the_start_stops_the_run", || {
        let machines = Machines::start(1);
        machines.folder.write("kv.toml", TARGET);
        machines.folder.write("client.pl", CLIENT);
        let serve = "python3 -m http.server 8080 --bind 10.93.0.1 >/dev/null 2>&1 & echo $!";
        let pid: i32 = machines.on(1, serve).trim().parse().unwrap();
        let address = "10.93.0.1:8080".parse().unwrap();
        until("a server", || TcpStream::connect_timeout(&address, Duration::from_secs(1)).ok());
        for target in ["refkv", "kv.toml"] {
            let said = machines.squall(&format!("test -t {target} --time-limit 1s")).code(4);
            assert!(said.stderr.contains("answers on n1 before the target was started there"), "{said:?}");
        }
        kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    });
}
