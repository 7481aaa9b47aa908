//! `squall up`, and the commands for a held cluster: `shell`, `exec`, `fault` and `port`.

use std::ffi::OsString;
use std::io::{self, ErrorKind, IsTerminal as _};
use std::net::TcpListener;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail, ensure};
use squall_checkers::history::node_names;
use squall_checkers::history::text::shortened;
use squall_nemeses::{FaultSpec, Setting};
use squall_results::{Run, Store, Timestamp};
use squall_targets::Unavailable;
use squall_targets::cluster::local::{self};
use squall_targets::target::Published;

use crate::cli::args::{ClusterArg, FaultArgs, PortArgs, UpArgs};
use crate::cli::{Ended, create_results_dir, runtime};
use crate::controller::hold::socket::{self, Reply, Request};
use crate::exit::{BadArgument, Exit, NothingRan};
use crate::run;
use crate::run::up::Up;
use crate::signals::{SecondSignal, Stop};
use crate::{Squall, TestSpec};

/// The length at which the message of a failed scenario is cut.
const FAILURE_CHARS: usize = 2000;

pub(in crate::cli) fn up(squall: &Squall, args: &UpArgs, store: &Store, json: bool) -> Result<Ended> {
    ensure!(
        !args.attached || !io::stdin().is_terminal(),
        BadArgument::of("--attached needs a pipe as its input")
    );
    let spec = &TestSpec { test: args.test.clone(), ..args.flags.spec.clone() }.nemesis(&args.nemesis);
    let system = run::system(squall, spec)?;
    let setting = Setting::named(Some(system.target.as_ref()), system.environment.names(), spec.interval);
    let schedule = squall.schedule_of_list(&args.nemesis, &setting);
    let prepared = schedule.map_err(BadArgument::of)?.preparations(0);
    let ports = if args.publish { listen(system.target.facts().ports)? } else { Vec::new() };
    create_results_dir(store)?;
    // Name the folder before entering the cell: inside their cells, all controllers have the same pid.
    let folder = store.dir().join(run::up::FOLDER).join(format!(
        "{}-{}",
        Timestamp::now().compact(),
        std::process::id()
    ));
    let entered = system.environment.enter(Some(system.target.as_ref()));
    if let Some(code) = entered.map_err(|error| system.failed_early(error))? {
        return Ok(Ended::Code(code));
    }
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    runtime()?.block_on(async {
        let stop = Stop::on_signal("healing faults and ending the cluster", SecondSignal::Exit)?;
        if args.attached {
            let requested = stop.requester();
            // The runtime would wait for a blocking task when it ends.
            std::thread::spawn(move || {
                (io::copy(&mut io::stdin(), &mut io::sink()), requested.send_replace(true))
            });
        }
        Up { squall, system: &system, prepared: &prepared, folder: Run::at(&folder), store, json }
            .run(ports, stop)
            .await
    })?;
    Ok(Ended::Exit(Exit::Valid))
}

/// Takes these ports on the machine's loopback. It must happen before the cell is entered.
fn listen(ports: Vec<Published>) -> Result<Vec<(Published, TcpListener)>> {
    let other_way = "`squall port NODE PORT` publishes any port under a free number";
    ensure!(!ports.is_empty(), BadArgument(format!("--publish: the target has no `ports`; {other_way}")));
    let mut listening = Vec::new();
    for port in ports {
        let number = port.on_host.unwrap_or(0);
        let listener = local::forward::on_loopback(number).map_err(|error| {
            Unavailable::new(format!("{} cannot have 127.0.0.1:{number}: {error}", port.service), other_way)
        })?;
        listening.push((port, listener));
    }
    Ok(listening)
}

/// The paths in a folder, as far as it can be read.
fn below(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Sends a request to the cluster named by `--cluster`, or else to the only held cluster.
fn ask(held: &ClusterArg, store: &Store, request: &Request) -> Result<(Reply, Option<i32>)> {
    let mut folders: Vec<PathBuf> = match &held.cluster {
        Some(folder) => vec![folder.clone()],
        None => below(store.dir().to_owned()).chain(below(store.dir().join(run::up::FOLDER))).collect(),
    };
    folders.sort();
    runtime()?.block_on(async {
        let mut live = Vec::new();
        for folder in &folders {
            let stream = socket::connect(folder).await.map_err(|error| {
                BadArgument(format!("cannot reach the cluster in {}: {error}", folder.display()))
            })?;
            live.extend(stream.map(|stream| (folder, stream)));
        }
        if live.len() > 1 {
            let names = live.iter().map(|(folder, _)| {
                let target = Run::at(folder).config().map(|config| config.target).unwrap_or_default();
                format!("\n  --cluster {}  ({target})", folder.display())
            });
            bail!(BadArgument(format!("several clusters are held; choose one:{}", String::from_iter(names))));
        }
        let place = held.cluster.as_deref().unwrap_or(store.dir()).display();
        let (_, stream) = live.pop().ok_or_else(|| {
            NothingRan(format!(
                "no cluster is held in {place}: start one with squall up or squall test --hold"
            ))
        })?;
        socket::ask(stream, request).await
    })
}

/// The index of the node that a word stands for.
fn only_node(word: &str, names: &[String]) -> Result<usize, BadArgument> {
    match node_names::find(word, names).map_err(BadArgument::of)?.as_slice() {
        [node] => Ok(*node),
        nodes => {
            let nodes = node_names::brief(&Vec::from_iter(nodes.iter().map(|&at| &names[at])), ", ");
            Err(BadArgument(format!("`{word}` is several nodes; choose one of {nodes}")))
        }
    }
}

/// Implements `squall exec`, and `squall shell` if `command` is empty.
pub(in crate::cli) fn exec(
    held: &ClusterArg,
    node: &str,
    command: &[OsString],
    host_tools: bool,
    store: &Store,
) -> Result<Ended> {
    let (reply, controller) = ask(held, store, &Request::Enter)?;
    let node = &node_names::numbered(only_node(node, &reply.nodes)?);
    reply.done.map_err(BadArgument)?;
    let controller =
        controller.filter(|&pid| pid > 0).context("the cluster runs in another pid namespace")?;
    let code = local::visit(controller, node, command, host_tools).or_else(|error| {
        // Use the exit codes that a shell would.
        let code = match error.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(ErrorKind::NotFound) => 127,
            Some(ErrorKind::PermissionDenied) => 126,
            _ => return Err(error),
        };
        eprintln!("error: {error:#}");
        Ok(code)
    })?;
    Ok(Ended::Code(code as u8))
}

/// Sends one request, and prints its reply.
fn tell(held: &ClusterArg, store: &Store, request: &Request) -> Result<Ended> {
    let Reply { done, code, .. } = ask(held, store, request)?.0;
    println!("{}", done.map_err(BadArgument)?.join("\n"));
    Ok(Ended::Code(code))
}

pub(in crate::cli) fn port(args: PortArgs, store: &Store) -> Result<Ended> {
    tell(&args.held, store, &Request::Port { node: args.node, port: args.port })
}

pub(in crate::cli) fn fault(args: &FaultArgs, store: &Store, json: bool) -> Result<Ended> {
    if args.end {
        let failed = args.failed.as_ref().map(|message| shortened(message, FAILURE_CHARS));
        return tell(&args.held, store, &Request::End { failed, accepted: args.accept.clone(), json });
    }
    let mut requests = Vec::from_iter(args.begin.clone().map(Request::Begin));
    for item in args.faults.iter().flat_map(|list| FaultSpec::list(list)) {
        let item = item.to_string();
        requests.push(match item.strip_prefix("heal:") {
            Some(fault) => Request::HealOne(fault.to_owned()),
            None if item == "heal" => Request::Heal,
            None => Request::Inject(item),
        });
    }
    requests.extend(requests.is_empty().then_some(Request::Describe));
    let mut all = Vec::new();
    let mut worst = 0;
    for request in requests {
        let Reply { done, code, .. } = ask(&args.held, store, &request)?.0;
        let lines = done.map_err(BadArgument)?;
        if !json {
            println!(
                "{}",
                if lines.is_empty() { "no fault is in force".to_owned() } else { lines.join("\n") }
            );
        }
        all.extend(lines);
        worst = worst.max(code);
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&all)?);
    }
    Ok(Ended::Code(worst))
}
