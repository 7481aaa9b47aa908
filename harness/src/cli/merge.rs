//! `squall merge`: finds the results of shards, and joins them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use squall_results::hunt::{Hunt, HuntWriter, files_below, newest_job};
use squall_results::{Store, Timestamp};

use super::args::MergeArgs;
use super::{create_results_dir, known};
use crate::Squall;
use crate::exit::{BadArgument, Exit, NothingRan};
use crate::hunt::outputs::Outputs;
use crate::output::ci;
use crate::suite::shards::{self, SuiteShard};

/// `squall merge`.
pub(super) fn merge(squall: &Squall, args: &MergeArgs, store: &Store, json: bool) -> Result<Exit> {
    let folders = if args.folders.is_empty() { &[store.dir().to_owned()][..] } else { &args.folders };
    if let Some(missing) = folders.iter().find(|folder| !folder.is_dir()) {
        bail!(BadArgument(format!("{} is not a folder", missing.display())));
    }
    let known = known::entries(squall, args.known.as_deref())?;
    let (junit, summary) = (args.junit.as_deref(), args.summary.as_deref());
    create_results_dir(store)?;
    ci::check_writable(junit, summary)?;
    let mut unreadable = Vec::new();
    let hunts = hunts_in(folders, &mut unreadable);
    let load = |file: &Path| Ok((file.to_owned(), SuiteShard::load(file)?));
    let suites = newest_job(load_all(folders, &is_shard, load, &mut unreadable), |(_, part)| {
        ([part.record.ended; 2], &part.record.suite, &part.shard)
    });
    let (suite_files, suites): (Vec<PathBuf>, Vec<SuiteShard>) = suites.into_iter().unzip();
    let newest_hunt =
        hunts.iter().filter(|hunt| hunt.header.shard.is_some()).map(|hunt| hunt.header.started).max();
    if suites.iter().map(|part| part.record.ended).max() > newest_hunt {
        check_all_used(&args.folders, &suite_files)?;
        let exit = shards::merge(&suites, store, (junit, summary), json)?;
        return Ok(if exit == Exit::Valid && !unreadable.is_empty() { Exit::Unknown } else { exit });
    }
    let Some(first) = hunts.first() else {
        let folders = Vec::from_iter(folders.iter().map(|folder| folder.to_string_lossy())).join(", ");
        bail!(NothingRan(format!("there is no hunt and no shard of a suite in {folders}")));
    };
    check_all_used(&args.folders, &Vec::from_iter(hunts.iter().map(|hunt| hunt.dir.clone())))?;
    if let Some(other) = hunts.iter().find(|hunt| hunt.header.target != first.header.target) {
        let [one, other] = [first, other].map(|hunt| format!("{} in {}", hunt.id(), hunt.header.target));
        bail!(BadArgument(format!("hunts in different targets cannot be merged: {one}, {other}")));
    }
    if !json {
        hunts.iter().for_each(|hunt| println!("merged   {}", hunt.dir.display()));
    }
    let mut merged = HuntWriter::merge(store, &hunts, known)?;
    merged.hunt.header.warnings.extend(unreadable);
    merged.save()?;
    Outputs { store, known: args.known.as_deref(), junit, summary, json }.report(&merged, None, None)
}

fn is_shard(name: &str) -> bool {
    Path::new(name).extension().is_some_and(|it| it == shards::EXTENSION)
}

/// Fails if one of `folders` holds results but none of them is being merged. `used` lists the merged results by
/// canonical path.
fn check_all_used(folders: &[PathBuf], used: &[PathBuf]) -> Result<()> {
    for folder in folders {
        let (canonical, name) = (folder.canonicalize()?, folder.display());
        if used.iter().any(|path| path.starts_with(&canonical)) {
            continue;
        }
        if !files_below(folder, &|name| name == Hunt::FILE || is_shard(name)).is_empty() {
            bail!(BadArgument(format!(
                "the results in {name} do not belong with the newest ones in the other folders: leave {name} out, or \
                 name the folder of each hunt to merge (hunts/ID)"
            )));
        }
        eprintln!("warning  there is no hunt and no shard of a suite in {name}");
    }
    Ok(())
}

/// The hunts to merge. If every folder is a hunt's folder, these hunts; otherwise the shards of the newest job; if
/// there are no shards, the newest hunt of each store, with the earlier attempts of its job.
fn hunts_in(folders: &[PathBuf], unreadable: &mut Vec<String>) -> Vec<Hunt> {
    let load = |file: &Path| Hunt::load(file.parent().unwrap_or(file));
    let mut hunts = load_all(folders, &|name| name == Hunt::FILE, load, unreadable);
    for runs in folders.iter().flat_map(|folder| files_below(folder, &|name| name == Hunt::RUNS_FILE)) {
        if runs.metadata().is_ok_and(|file| file.len() > 0) && !runs.with_file_name(Hunt::FILE).exists() {
            unreadable.push(format!("{} is left out: it has no {}", runs.display(), Hunt::FILE));
        }
    }
    if folders.iter().all(|folder| folder.join(Hunt::FILE).exists()) {
        return hunts;
    }
    hunts.retain(|hunt| hunt.header.merged.is_empty());
    // A hunt may have been copied before and after it was resumed. The copy with more runs has those of the other.
    let name = |hunt: &Hunt| (hunt.id(), hunt.header.started, hunt.header.seed.clone());
    let shards = hunts.iter().filter_map(|hunt| Some((hunt, hunt.header.shard.as_ref()?)));
    let mut shards = Vec::from_iter(shards);
    shards.sort_by_key(|(hunt, _)| (name(hunt), std::cmp::Reverse(hunt.runs.len())));
    shards.dedup_by_key(|(hunt, _)| name(hunt));
    if !shards.is_empty() {
        let job = newest_job(shards, |(hunt, shard)| {
            let (started, elapsed_ms) = (hunt.header.started, (hunt.header.elapsed_s * 1e3) as u64);
            let ended = Timestamp::from_unix_ms(started.unix_ms.saturating_add(elapsed_ms));
            ([started, ended], &hunt.header.command, shard)
        });
        return job.into_iter().map(|(hunt, _)| hunt.clone()).collect();
    }
    hunts.sort_by_key(|hunt| (hunt.dir.parent().map(Path::to_owned), std::cmp::Reverse(hunt.header.started)));
    let stores = hunts.chunk_by(|one, other| one.dir.parent() == other.dir.parent());
    let attempts = stores.flat_map(|store| {
        let newest = &store[0].header;
        let is_attempt = |hunt: &&Hunt| {
            newest.job.is_some() && (&hunt.header.job, &hunt.header.command) == (&newest.job, &newest.command)
        };
        store[..1].iter().chain(store[1..].iter().filter(is_attempt))
    });
    attempts.cloned().collect()
}

/// Loads each wanted file below the folders once. A file that cannot be read is left out with a warning, which is also
/// added to `unreadable`: the file may have held a finding.
fn load_all<T>(
    folders: &[PathBuf],
    is_wanted: &dyn Fn(&str) -> bool,
    load: impl Fn(&Path) -> Result<T>,
    unreadable: &mut Vec<String>,
) -> Vec<T> {
    let files = folders.iter().flat_map(|folder| files_below(folder, is_wanted));
    let files = BTreeSet::from_iter(files.map(|file| file.canonicalize().unwrap_or(file)));
    let mut warn = |error: &anyhow::Error| {
        eprintln!("warning  {error:#}");
        unreadable.push(format!("{error:#}"));
    };
    files.iter().filter_map(|file| load(file).inspect_err(&mut warn).ok()).collect()
}
