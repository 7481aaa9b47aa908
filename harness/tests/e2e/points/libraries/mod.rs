//! Faults at the calls of real client libraries to real servers: each receipt must agree with the server's state.
//!
//! The long tests need `.ci/clients`, and lose 100 replies for each library.

mod errors;

use std::env;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use squall_testkit::{has, runs_long_tests, skip};

use super::{json_lines, make_certificate};
use crate::squall::{Folder, RunDir, SQUALL, Said, ended, said};

/// A table, key or path; the act and the name of its fault; a text in the receipt, and one in the client's error; and
/// the number of times that the server must then have the value.
type Case<'a> = (&'a str, &'a str, &'a str, &'a str, &'a str, u64);

fn installed() -> PathBuf {
    let cache =
        env::var_os("XDG_CACHE_HOME").map_or_else(|| env::home_dir().unwrap().join(".cache"), PathBuf::from);
    cache.join("squall/clients")
}

/// Whether the tests that need `.ci/clients` can run.
fn has_libraries() -> bool {
    let (is_long, is_installed) = (runs_long_tests(), installed().join("java").exists());
    if is_long && !is_installed {
        skip("not installed: .ci/clients");
    }
    is_long && is_installed
}

fn prepare(server: &str, client: &str, places: &[&str]) -> Folder {
    let folder = Folder::new();
    let sources = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/points/libraries/.");
    ended(folder.command("cp").args(["-R", sources, "."])).code(0);
    make_certificate(&folder, "server");
    if client == "gohttp" {
        ended(folder.command("go").args(["build", "web.go"])).code(0);
    }
    let env =
        format!("env = {{ CLIENTS = {:?}, PYTHONPATH = {:?} }}", installed(), installed().join("python"));
    let argv = [&["python3", "{folder}/client.py", server, client], places].concat();
    let user = if server == "postgres" { "user = 'nobody'" } else { "" };
    let target = format!(
        "nodes = 2\nready = {{ tcp = 7000, within = '3m' }}\nload = [{{ name = 'wait', run = 'sleep 0.5' }}]
        [[process]]\nname = 'server'\non = [1]\nargv = ['sh', '{{folder}}/server.sh', '{server}', '{{folder}}']
        {env}\n{user}
        [[process]]\nname = 'client'\non = [2]\nargv = {argv:?}\n{env}"
    );
    folder.write("app.toml", target);
    folder
}

/// Runs a schedule until the lines that the client has printed are enough.
fn run_until(folder: &Folder, schedule: &str, is_enough: impl Fn(&[Value]) -> bool) -> Said {
    folder.write("faults.toml", schedule);
    let mut command = folder.command(SQUALL);
    command.args("test -t app.toml --schedule faults.toml --time-limit 5m".split(' '));
    let mut squall = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    while squall.try_wait().unwrap().is_none() {
        if folder.runs().first().is_some_and(|run| is_enough(&json_lines(run, "client"))) {
            kill(Pid::from_raw(squall.id().cast_signed()), Signal::SIGINT).unwrap();
            break;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    said(squall)
}

/// For each injection of an act, whether it is confirmed, and its evidence.
fn receipts(run: &RunDir, act: &str) -> Vec<(bool, String)> {
    let injected = run.faults().into_iter().filter(|it| it.phase == squall_checkers::Phase::Injected);
    let meant = injected.filter(|it| it.what.starts_with(&format!("{act} on")));
    meant.filter_map(|it| it.receipt).map(|it| (it.confirmed, it.evidence)).collect()
}

/// The lines of the client on the writes to a place that have failed, or have not taken effect once.
fn affected<'a>(lines: &'a [Value], place: &str) -> Vec<&'a Value> {
    lines.iter().filter(|it| it["place"] == place && (it["error"] != "" || it["count"] != 1)).collect()
}

/// The number of faults that these show. A message may be delivered again several times in a row.
fn faults(lines: &[Value], place: &str) -> u64 {
    affected(lines, place).iter().map(|it| it["count"].as_u64().unwrap().max(2) - 1).sum()
}

fn check(server: &str, client: &str, cases: &[Case]) {
    let folder = prepare(server, client, &Vec::from_iter(cases.iter().map(|it| it.0)));
    let times = |act: &str| if act == "lose-reply" && env::var_os("SQUALL_LONG").is_some() { 100 } else { 3 };
    let step = |&(_, act, name, ..): &Case| {
        format!(
            "[[step]]\nfault = 'call:{act}@*>* {name}'\nfor = '1ms'\nevery = '5ms'\ntimes = {}\n",
            times(act)
        )
    };
    let has_all = |lines: &[Value]| cases.iter().all(|&(place, act, ..)| faults(lines, place) >= times(act));
    let said = run_until(&folder, &String::from_iter(cases.iter().map(step)), has_all);
    let (run, lines) = (folder.run(), json_lines(&folder.run(), "client"));
    for &(place, act, _, status, error, count) in cases {
        let receipts = receipts(&run, act);
        let (seen, log) = (affected(&lines, place), run.text("nodes/client/client.log"));
        let agrees = |it: &Value| {
            it["count"].as_u64().unwrap().min(2) == count && it["error"].as_str().unwrap().contains(error)
        };
        assert!(receipts.iter().all(|it| it.0 && it.1.contains(status)), "{client}, {act}: {receipts:#?}");
        assert!(seen.iter().copied().all(agrees), "{client}, {act}: {seen:#?}");
        assert_eq!(
            [receipts.len() as u64, faults(&lines, place)],
            [times(act); 2],
            "{client}, {act}: {said:#?}\n{log}"
        );
    }
}

const UNSENT: &str = "did not get the request";

fn postgres(client: &str, locking: &str) {
    check(
        "postgres",
        client,
        &[
            ("lost", "lose-reply", "COMMIT after INSERT lost*", "(COMMIT)", "", 1),
            ("unsent", "lose-request", "COMMIT after INSERT unsent*", UNSENT, "", 0),
            ("deadlock", "error=deadlock", locking, UNSENT, "deadlock detected", 0),
            (
                "serialization",
                "error=serialization",
                "COMMIT after INSERT serial*",
                UNSENT,
                "could not serialize",
                0,
            ),
            ("shutdown", "error=shutdown", "COMMIT after INSERT shutdown*", UNSENT, "connection", 0),
        ],
    );
}

fn mysql(client: &str, locking: &str) {
    check(
        "mysql",
        client,
        &[
            ("lost", "lose-reply", "COMMIT after INSERT lost*", "(OK)", "", 1),
            ("unsent", "lose-request", "COMMIT after INSERT unsent*", UNSENT, "", 0),
            ("deadlock", "error=deadlock", locking, UNSENT, "Deadlock found", 0),
            ("shutdown", "error=shutdown", "INSERT shutdown", UNSENT, "shutdown in progress", 0),
        ],
    );
}

fn redis(client: &str, lost: &str) {
    check(
        "redis",
        client,
        &[
            ("lost", "lose-reply", lost, "(an array of", "", 1),
            ("readonly", "error=readonly", "MULTI INCR readonly:N", UNSENT, "read only replica", 0),
            ("loading", "error=loading", "EXEC INCR loading:N", UNSENT, "loading the dataset", 0),
        ],
    );
}

const HTTP: &[Case] = &[
    ("lost", "lose-reply", "PUT /lost/N", "(200)", "", 1),
    ("refused", "error=429", "PUT /refused/N", UNSENT, "429", 0),
    ("after", "error-after", "PUT /after/N", "(200)", "503", 1),
    ("twice", "duplicate", "PUT /twice/N", "(200)", "", 2),
];

/// All calls have one name, so each fault needs a run.
const GRPC: &[Case] = &[
    ("lost", "lose-reply", "*/Put", "(grpc-status 0)", "", 1),
    ("refused", "error", "*/Put", UNSENT, "UNAVAILABLE", 0),
    ("after", "error-after", "*/Put", "(grpc-status 0)", "UNAVAILABLE", 1),
];

macro_rules! tests {
    ($($name:ident if $condition:expr => $check:expr;)*) => {$(
        #[test]
        fn $name() {
            if has(&["python3", "openssl"]) && $condition {
                $check;
            }
        }
    )*};
}

tests! {
    psql_with_channel_binding if has(&["psql"]) => postgres("psql", "INSERT deadlock");
    redis_cli_with_a_client_certificate if has(&["redis-server"]) => redis("rediscli", "EXEC INCR lost:N");
    fetch_of_node if has(&["node"]) => check("http", "undici", HTTP);
    http2_of_node if has(&["node"]) => check("http", "nodehttp", &HTTP[..3]);
    grpc_of_go if has(&["etcd", "etcdctl"]) => check("grpc", "etcdctl", &GRPC[..1]);
    http2_of_go if has_libraries() => check("http", "gohttp", &HTTP[..3]);
    h2c_of_curl if has_libraries() => check("h2c", "curl", &HTTP[..3]);
    grpcio if has_libraries() => GRPC.chunks(1).for_each(|case| check("grpc", "grpcio", case));
    psycopg if has_libraries() => postgres("psycopg", "DELETE deadlock");
    asyncpg if has_libraries() => postgres("asyncpg", "INSERT deadlock");
    jdbc_of_postgres if has_libraries() => postgres("pgjdbc", "INSERT deadlock");
    pymysql if has_libraries() => mysql("pymysql", "DELETE deadlock");
    jdbc_of_mariadb if has_libraries() => mysql("mariadbj", "INSERT deadlock");
    redis_py if has_libraries() => redis("redispy", "MULTI INCR lost:N");
    pymongo if has_libraries() => check("mongodb", "pymongo", &[("lost", "lose-reply", "insert", "(ok: 1)", "", 1)]);
    rdkafka if has_libraries() => check("kafka", "rdkafka", &[("lost", "lose-reply", "Produce", "code 0)", "", 1)]);
    nats_py if has_libraries() => check("nats", "natspy", &[
        ("lost", "lose-reply", "PUB lost", "(a message)", "", 1),
        ("twice", "duplicate", "MSG twice", "(+ACK)", "", 2),
    ]);
    pika if has_libraries() => check("amqp", "pika", &[
        ("lost", "lose-reply", "basic.publish lost", "(basic.ack)", "", 1),
        ("twice", "duplicate", "basic.deliver twice", "(basic.ack)", "", 2),
    ]);
}
