//! `squall test --dry-run`.

use anyhow::Result;
use squall_nemeses::Forecast;
use squall_results::seed_hex;

use super::Ended;
use crate::controller::environment::Environment;
use crate::exit::Exit;

/// Prints what a run with this seed would do.
pub(super) fn print(forecast: &Forecast, environment: &Environment, seed: u64, json: bool) -> Result<Ended> {
    let (on_nodes, resources) = match environment {
        Environment::Running(running) => (running.acts().on_nodes(), running.acts().resources()),
        Environment::Local(_) | Environment::Ssh(_) => (Vec::new(), None),
    };
    if json {
        let mut document = serde_json::json!({ "seed": seed_hex(seed), "schedule": forecast });
        if !on_nodes.is_empty() {
            document["nodes"] = serde_json::to_value(&on_nodes)?;
        }
        if let Some(resources) = resources {
            document["chaos-mesh"] = resources;
        }
        println!("{}", serde_json::to_string_pretty(&document)?);
    } else {
        print!("seed     {}\n{forecast}", seed_hex(seed));
        on_nodes.iter().for_each(|node| print!("{node}"));
        if let Some(resources) = resources {
            println!("the resources of a partition, here of n1 from the others:");
            println!("{}", serde_json::to_string_pretty(&resources)?);
        }
    }
    Ok(Ended::Exit(Exit::Valid))
}
