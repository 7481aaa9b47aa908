//! `squall up`, and the commands for a held cluster: `shell`, `exec` and `fault`.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
use squall_checkers::history::node_names;
use squall_nemeses::{NodeNames, Setting};
use squall_results::{Run, Store, Timestamp};
use squall_targets::cluster::local::{self};

use crate::Squall;
use crate::cli::args::{ClusterArg, FaultArgs, UpArgs};
use crate::cli::{Ended, create_results_dir, runtime};
use crate::controller::hold::socket::{self, Reply, Request};
use crate::exit::{BadArgument, Exit, NothingRan};
use crate::run;
use crate::signals::{SecondSignal, Stop};

pub(in crate::cli) fn up(squall: &Squall, args: &UpArgs, store: &Store) -> Result<Ended> {
    let spec = &args.flags.spec;
    let system = run::system(squall, spec)?;
    let setting = Setting::of(Some(system.target.as_ref()), system.environment.names().len(), spec.interval);
    let schedule =
        NodeNames::new(system.environment.names()).scope(|| squall.schedule_of_list(&args.nemesis, &setting));
    let prepared = schedule.map_err(BadArgument::of)?.preparations(0);
    create_results_dir(store)?;
    // Name the folder before entering the cell: inside their cells, all controllers have the same pid.
    let folder = store.dir().join(run::up::FOLDER).join(format!(
        "{}-{}",
        Timestamp::now().compact(),
        std::process::id()
    ));
    if let Some(code) = system.environment.enter(Some(system.target.as_ref()))? {
        return Ok(Ended::Code(code));
    }
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    runtime()?.block_on(async {
        let stop = Stop::on_signal("healing faults and ending the cluster", SecondSignal::Exit)?;
        run::up::up(&system, &prepared, &squall.nemeses, &Run::at(&folder), stop.subscribe()).await
    })?;
    Ok(Ended::Exit(Exit::Valid))
}

/// Sends a request to the cluster named by `--cluster`, or else to the only held cluster.
fn ask(held: &ClusterArg, store: &Store, request: &Request) -> Result<(Reply, Option<i32>)> {
    let below =
        |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path());
    let mut folders: Vec<PathBuf> = match &held.cluster {
        Some(folder) => vec![folder.clone()],
        None => below(store.dir().to_owned()).chain(below(store.dir().join(run::up::FOLDER))).collect(),
    };
    folders.sort();
    runtime()?.block_on(async {
        let mut live = Vec::new();
        for folder in &folders {
            let unreachable =
                |error| BadArgument(format!("cannot reach the cluster in {}: {error}", folder.display()));
            live.extend(socket::connect(folder).await.map_err(unreachable)?.map(|stream| (folder, stream)));
        }
        if live.len() > 1 {
            let names = live.iter().map(|(folder, _)| {
                let target = Run::at(folder).config().map(|config| config.target).unwrap_or_default();
                format!("\n  --cluster {}  ({target})", folder.display())
            });
            bail!(BadArgument(format!("several clusters are held; choose one:{}", String::from_iter(names))));
        }
        let place = held.cluster.as_deref().unwrap_or(store.dir()).display();
        let none = || {
            NothingRan(format!(
                "no cluster is held in {place}: start one with squall up or squall test --hold"
            ))
        };
        socket::ask(live.pop().ok_or_else(none)?.1, request).await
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

pub(in crate::cli) fn fault(args: &FaultArgs, store: &Store, json: bool) -> Result<Exit> {
    let mut all = Vec::new();
    let items = args.faults.iter().flat_map(|list| squall_nemeses::registry::items(list));
    let request = |item: &str| if item == "heal" { Request::Heal } else { Request::Inject(item.to_owned()) };
    let requests = items.map(request).chain(args.faults.is_empty().then_some(Request::Describe));
    for request in requests {
        let lines = ask(&args.held, store, &request)?.0.done.map_err(BadArgument)?;
        if !json {
            println!(
                "{}",
                if lines.is_empty() { "no fault is in force".to_owned() } else { lines.join("\n") }
            );
        }
        all.extend(lines);
    }
    if json {
        println!("{}", serde_json::to_string_pretty(&all)?);
    }
    Ok(Exit::Valid)
}
