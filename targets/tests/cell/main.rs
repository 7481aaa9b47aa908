//! Tests of the real cell: clusters in namespaces, with and without root.
//!
//! These tests have their own `main`, because the cell must be entered before any thread starts. The same binary also
//! runs inside the cell: as the controller, as the agent, and as the target's processes.

mod holds;
mod inside;
mod outside;
mod refkv;
mod signals;
mod toy;

use std::env;
use std::process::ExitCode;

use squall_targets::agent;

fn main() -> ExitCode {
    let args: Vec<String> = env::args().collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let done = match args.as_slice() {
        // The agent and the nodes' processes are started with `squall` as `argv[0]`, which no test runner does.
        ["squall", agent::COMMAND] => {
            agent::run(vec![Box::new(toy::Fault::default()), Box::new(signals::AtStart::default())])
        }
        ["squall", "listen", port] => toy::listen(port),
        ["squall", "visit", names @ ..] => toy::visit(names),
        ["squall", "refkv", ..] => refkv::serve(),
        ["squall", "breed"] => toy::breed(),
        [_, "--probe"] => inside::probe(),
        [_, "--controller", scenario, logs] => return inside::controller(scenario, logs),
        _ => return outside::run_all(),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}
