//! `squall suite` and `squall compare`: turns their arguments into the tests to run.

use anyhow::Result;
use squall_results::Store;

use super::args::{CompareArgs, SuiteArgs, SuiteOutputs, SuitePart, SuiteTable};
use super::{parse, runtime};
use crate::suite::{Options, file, known_bugs, reference_kv, track_record};
use crate::{Exit, Squall, TestSpec};

/// `squall suite`, in all its forms.
pub(super) fn suite(squall: &Squall, args: &SuiteArgs, store: &Store, json: bool) -> Result<Exit> {
    let (jobs, seed, outputs) = match &args.table {
        Some(SuiteTable::TrackRecord(args)) => (args.jobs as usize, args.seed, &args.outputs),
        // A hunt uses all processors, so the rows run one after the other.
        Some(SuiteTable::KnownBugs(args)) => (1, args.seed, &args.outputs),
        None => (args.jobs as usize, args.seed, &args.outputs),
    };
    let &SuiteOutputs { ref junit, ref summary, ref shard, resume, dry_run } = outputs;
    let shard = crate::shard::resolve(shard.as_deref())?;
    let shard = shard.as_ref();
    let (junit, summary, parse) = (junit.as_deref(), summary.as_deref(), parse::test);
    let options = Options {
        squall,
        store,
        parse,
        jobs,
        seed,
        junit,
        summary,
        shard,
        resume,
        dry_run,
        json,
        is_silent: false,
    };
    match (&args.table, &args.file) {
        (Some(SuiteTable::TrackRecord(args)), _) => {
            track_record::run(&args.only, args.runs, args.markdown, options)
        }
        (Some(SuiteTable::KnownBugs(args)), _) => {
            let (only, tries, limit, controls) = (&args.only, args.tries, args.limit, !args.no_controls);
            known_bugs::run(
                &known_bugs::Selection { only, tries, limit, controls, flags: &args.flags },
                options,
            )
        }
        (None, Some(path)) => file::run(path, options),
        (None, None) => {
            let [correct, bugs] =
                [SuitePart::Correct, SuitePart::Bugs].map(|part| args.only.is_none_or(|only| only == part));
            let &SuiteArgs { quick, tries, time_limit, .. } = args;
            reference_kv::run(&reference_kv::Selection { correct, bugs, quick, tries, time_limit }, options)
        }
    }
}

/// `squall compare`.
pub(super) fn compare(squall: &Squall, args: &CompareArgs, store: &Store, json: bool) -> Result<Exit> {
    let mut spec = parse::test(&[])?.nemesis(&args.nemesis).time_limit(args.time_limit);
    spec.environment.nodes = args.nodes.map(|nodes| nodes.to_string()).or(spec.environment.nodes);
    let spec = TestSpec { seed: args.seed, rate: args.rate, ..spec.interval(args.interval) };
    runtime()?.block_on(crate::compare::compare(squall, &args.systems, spec, store, json))
}
