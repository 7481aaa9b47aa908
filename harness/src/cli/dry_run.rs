//! `squall test --dry-run`.

use anyhow::Result;
use squall_results::{Store, seed_hex};

use super::args::TestArgs;
use crate::Squall;
use crate::controller::readiness::print_warnings;
use crate::exit::Exit;
use crate::output::table::paragraph;

/// Prints what a run of this test would do.
pub(super) fn print(squall: &Squall, args: &TestArgs, store: &Store, json: bool) -> Result<Exit> {
    let spec = args.spec();
    let plan = super::test::plan(squall, &spec, store, args.hold)?;
    let (seed, forecast, environment) =
        (plan.config.seed, plan.forecast(spec.time_limit), &plan.system.environment);
    print_warnings(&plan.system.warnings());
    let acts = environment.running().map(|running| running.acts());
    let (on_nodes, resources) = acts.map(|acts| (acts.on_nodes(), acts.resources())).unwrap_or_default();
    let lacks = environment.lacks();
    if json {
        let mut document = serde_json::json!({ "seed": seed_hex(seed), "schedule": forecast });
        if !lacks.is_empty() {
            document["without"] = lacks.into_iter().collect();
        }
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
        lacks
            .iter()
            .for_each(|(feature, why)| print!("{}", paragraph("without  ", &format!("{feature}: {why}"))));
    }
    Ok(Exit::Valid)
}
