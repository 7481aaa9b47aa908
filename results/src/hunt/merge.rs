//! Joins the hunts of several shards or machines into one.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use squall_base::shell::shell_quoted;

use super::{Header, Hunt, HuntRun, HuntWriter, Known, Shard, State};
use crate::store::files;
use crate::{Run, Store, Timestamp};

/// How many levels of folders are searched: enough for `artifacts/NAME/results/runs/hunts/ID`.
const DEPTH_MAX: usize = 8;

/// The files under `dir` whose names satisfy `is_wanted`, sorted. Run folders are not searched.
pub fn files_below(dir: &Path, is_wanted: &dyn Fn(&str) -> bool) -> Vec<PathBuf> {
    let (mut found, mut folders) = (Vec::new(), vec![(dir.to_owned(), 0)]);
    while let Some((dir, depth)) = folders.pop() {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                found.extend(entry.file_name().to_str().is_some_and(is_wanted).then_some(path));
            } else if depth < DEPTH_MAX && !Run::at(&path).config_path().exists() {
                folders.push((path, depth + 1));
            }
        }
    }
    found.sort();
    found
}

/// Keeps only the results of the newest job, in shard order. A shard that ran several times has its newest result
/// first. `about` returns a result's start and end, a description of what was run, and its shard.
///
/// Without a job id, the job reaches back until it has a result of every shard. It includes older results that overlap
/// with those, and all the rest if they cannot be an earlier job because a shard is missing among them.
pub fn newest_job<T>(mut parts: Vec<T>, about: impl Fn(&T) -> ([Timestamp; 2], &str, &Shard)) -> Vec<T> {
    parts.sort_by_key(|part| std::cmp::Reverse(about(part).0[0]));
    let job = |part: &T| {
        let (_, what, shard) = about(part);
        (what.to_owned(), shard.count, shard.job.clone())
    };
    let newest = parts.first().map(job);
    parts.retain(|part| Some(job(part)) == newest);
    let is_whole = |parts: &[T]| {
        !parts.is_empty() && Shard::missing(&Vec::from_iter(parts.iter().map(|part| about(part).2))).is_none()
    };
    if matches!(newest, Some((_, _, None)))
        && let Some(length) = (1..parts.len()).find(|&length| is_whole(&parts[..length]))
        && is_whole(&parts[length..])
    {
        let (older, began) = (parts.split_off(length), about(&parts[length - 1]).0[0]);
        parts.extend(older.into_iter().filter(|part| about(part).0[1] > began));
    }
    parts.sort_by_key(|part| about(part).2.index);
    parts
}

impl HuntWriter {
    /// Stores the union of several hunts of one target, with copies of their kept runs and of those runs' schedules.
    /// `known` gives the known findings; if it is `None`, the ones that the hunts recorded are used.
    ///
    /// # Errors
    /// The hunts have different targets, or the store cannot be written.
    pub fn merge(store: &Store, parts: &[Hunt], known: Option<Vec<Known>>) -> Result<HuntWriter> {
        let mut writer = HuntWriter::create(store, merged_header(parts, known)?)?;
        let mut runs: Vec<HuntRun> = Vec::new();
        for part in parts {
            let mut inquiries = part.header.inquiries.clone();
            let mut sightings =
                Vec::from_iter(inquiries.iter_mut().flat_map(|it| [&mut it.origin, &mut it.smallest]));
            for run in &part.runs {
                let mut run = run.clone();
                let imported = part.kept(&run).map(|kept| store.import(&kept)).transpose()?;
                let own = Vec::from_iter(sightings.extract_if(.., |it| it.run == run.id));
                // An inquiry finds its runs by their ids, so these need one even without a folder.
                let unstored =
                    if own.is_empty() { String::new() } else { format!("{}-{}", part.id(), run.id) };
                run.id = imported.unwrap_or(unstored);
                own.into_iter().for_each(|sighting| sighting.run.clone_from(&run.id));
                run.again = import_schedule(&run.again, part, &writer.hunt)?;
                runs.push(run);
            }
            writer.hunt.header.inquiries.extend(inquiries);
        }
        runs.sort_by(|a, b| a.after_s.total_cmp(&b.after_s));
        writer.add(runs)?;
        writer.save()?;
        Ok(writer)
    }
}

fn merged_header(parts: &[Hunt], known: Option<Vec<Known>>) -> Result<Header> {
    let first = &parts.first().context("there is no hunt to merge")?.header;
    let mut header = Header {
        target: first.target.clone(),
        command: first.command.clone(),
        seed: first.seed.clone(),
        started: Timestamp::now(),
        state: State::Finished,
        calibration: first.calibration.clone(),
        accepted: parts
            .iter()
            .flat_map(|part| part.header.accepted.clone())
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect(),
        ..Header::default()
    };
    let mut recorded: Vec<Known> = Vec::new();
    for part in parts {
        let (id, own) = (part.id(), &part.header);
        ensure!(own.target == first.target, "{id} tested the target {}, not {}", own.target, first.target);
        header.elapsed_s = header.elapsed_s.max(own.elapsed_s);
        header.coverage.merge(&own.coverage);
        header.add_rules(own.rules.iter().cloned());
        own.avoided.iter().for_each(|(what, runs)| *header.avoided.entry(what.clone()).or_default() += runs);
        header.fail_on_gaps |= own.fail_on_gaps;
        header.warnings.extend(own.warnings.iter().cloned());
        header.doubts.extend(own.doubts.iter().cloned());
        header.unanswered = header.unanswered.or(own.unanswered.clone());
        header.accepted.retain(|name| name.is_among(&own.accepted));
        header.stopped = header.stopped.saturating_add(own.stopped);
        let is_retry = |other: &Hunt| other.header.shard == own.shard && other.header.started > own.started;
        if own.shard.is_none() || !parts.iter().any(is_retry) {
            header.warnings.extend((own.state != State::Finished).then(|| format!("{id} did not finish")));
            header.warnings.extend(part.runs.is_empty().then(|| format!("{id} has no runs")));
        }
        header.merged.push(id);
        recorded.extend(Vec::from_iter(own.known.iter().filter(|it| !recorded.contains(it)).cloned()));
    }
    let shards = Vec::from_iter(parts.iter().filter_map(|part| part.header.shard.as_ref()));
    header.warnings.extend(Shard::missing(&shards));
    header.known = known.unwrap_or(recorded);
    header.known.retain(|known| known.applies_to(&first.target));
    Ok(header)
}

/// Copies the schedule that a command of `part` names into `merged`, and returns the command with the new path.
fn import_schedule(again: &str, part: &Hunt, merged: &Hunt) -> Result<String> {
    let marker = format!("{}/schedules/", part.id());
    let Some(flag) = again.find("--schedule ").map(|at| at + "--schedule ".len()) else {
        return Ok(again.to_owned());
    };
    let Some((_, rest)) = again[flag..].split_once(&marker) else { return Ok(again.to_owned()) };
    let name = rest.split([' ', '\'']).next().unwrap_or_default();
    let from = part.schedules_dir().join(name);
    if name.contains('/') || !from.is_file() {
        return Ok(again.to_owned());
    }
    let to = merged.schedules_dir().join(format!("{}-{name}", part.id()));
    let copied = fs::create_dir_all(merged.schedules_dir()).and_then(|()| fs::copy(&from, &to));
    copied.with_context(|| format!("cannot copy {}", from.display()))?;
    let path = shell_quoted(&to.to_string_lossy());
    Ok(format!("{}{path}{}", &again[..flag], rest[name.len()..].trim_start_matches('\'')))
}

impl Store {
    /// Whether a hunt was merged from hunts of this store that have since got further runs.
    pub fn is_outdated(&self, hunt: &Hunt) -> bool {
        let parts = hunt.header.merged.iter().filter_map(|id| self.hunt(id));
        parts.map(|part| part.runs.len()).sum::<usize>() > hunt.runs.len()
    }

    /// Copies a run from another store, unless this store already has it. Returns the run's id in this store.
    ///
    /// # Errors
    /// The run cannot be read, or the store cannot be written.
    pub fn import(&self, run: &Run) -> Result<String> {
        let config = |run: &Run| fs::read(run.config_path()).ok();
        if config(&Run::at(self.dir().join(run.id()))).is_some_and(|own| Some(own) == config(run)) {
            return Ok(run.id().to_owned());
        }
        fs::create_dir_all(self.dir()).with_context(|| format!("cannot create {}", self.dir().display()))?;
        let copy = Run::at(files::create_unique(self.dir(), run.id())?);
        copy_folder(run.dir(), copy.dir()).with_context(|| format!("cannot copy {}", run.dir().display()))?;
        Ok(copy.id().to_owned())
    }
}

/// Copies the files and folders in `from`. Skips symlinks, since they may point anywhere.
fn copy_folder(from: &Path, to: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, to) = (entry.file_type()?, to.join(entry.file_name()));
        if kind.is_dir() {
            fs::create_dir(&to)?;
            copy_folder(&entry.path(), &to)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), &to)?;
        }
    }
    Ok(())
}
