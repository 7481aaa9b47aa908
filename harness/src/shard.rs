//! `--shard`: which part of a hunt or suite this process runs, given directly or by a scheduler's environment
//! variables.

use squall_results::hunt::Shard;

use crate::exit::BadArgument;

/// The maximum number of shards in one job.
const COUNT_MAX: usize = 10_000;

/// The environment variables that identify the job to which the shards belong. The first one that is set is used.
const JOB_VARIABLES: [&str; 3] = ["SQUALL_JOB_ID", "SLURM_ARRAY_JOB_ID", "GITHUB_RUN_ID"];

/// Resolves the value of `--shard`, reading environment variables for `auto`.
pub(crate) fn resolve(flag: Option<&str>) -> Result<Option<Shard>, BadArgument> {
    let resolve = |text| parse(text, &variable).map_err(|why| BadArgument(format!("--shard {text}: {why}")));
    flag.map(resolve).transpose()
}

/// The scheduler's id of the job that this process belongs to.
pub(crate) fn job() -> Option<String> {
    JOB_VARIABLES.into_iter().find_map(variable)
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn parse(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Shard, String> {
    let number = |word: &str| word.parse::<usize>().map_err(|_| "expected I/N such as 2/4, auto, or auto/N");
    let (index, count) = match text.split_once('/') {
        None if text == "auto" => of_scheduler(variable)?,
        Some(("auto", count)) => (of_scheduler(variable)?.0, Some(number(count)?)),
        parts => {
            let (index, count) = parts.unwrap_or_default();
            (number(index)?, Some(number(count)?))
        }
    };
    let count = count.ok_or("Kubernetes does not export the number of completions: give it as auto/N")?;
    if !(1..=COUNT_MAX).contains(&count) {
        return Err(format!("the number of shards must be from 1 to {COUNT_MAX}"));
    }
    if !(1..=count).contains(&index) {
        return Err(format!("there is no shard {index}: shards are numbered from 1 to {count}"));
    }
    Ok(Shard { index, count, job: JOB_VARIABLES.into_iter().find_map(variable) })
}

/// The shard's 1-based index according to the scheduler and, if the scheduler exports it, the number of shards.
fn of_scheduler(variable: &dyn Fn(&str) -> Option<String>) -> Result<(usize, Option<usize>), String> {
    let number = |name: &str| {
        let parse = |text: String| text.parse::<u32>().map_err(|_| format!("{name}={text} is not a number"));
        variable(name).map(parse).transpose().map(|number| number.map(|number| number as usize))
    };
    if let Some(id) = number("SLURM_ARRAY_TASK_ID")? {
        let count = number("SLURM_ARRAY_TASK_COUNT")?.ok_or("SLURM_ARRAY_TASK_COUNT is not set")?;
        let min = number("SLURM_ARRAY_TASK_MIN")?.unwrap_or(0);
        let step = number("SLURM_ARRAY_TASK_STEP")?.unwrap_or(1).max(1);
        let last = min + count.saturating_sub(1) * step;
        if id < min || number("SLURM_ARRAY_TASK_MAX")?.is_some_and(|max| max != last) {
            return Err(
                "the array's task ids have gaps: use a range such as --array=1-4, or give I/N".to_owned()
            );
        }
        return Ok(((id - min) / step + 1, Some(count)));
    }
    let none = "neither SLURM_ARRAY_TASK_ID nor JOB_COMPLETION_INDEX is set: give I/N, such as 2/4";
    Ok((number("JOB_COMPLETION_INDEX")?.ok_or(none)? + 1, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(text: &str, variables: &str) -> String {
        let variable = |name: &str| {
            let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(end, _)| name.ends_with(end)).map(|(_, value)| value.to_owned())
        };
        parse(text, &variable).map_or_else(|why| why, |shard| shard.to_string())
    }

    #[test]
    fn schedulers_number_their_tasks_in_different_ways() {
        assert_eq!(shard("2/4", "TASK_ID=9"), "2/4");
        assert_eq!(shard("auto", "TASK_ID=0 COUNT=4 MIN=0 MAX=3"), "1/4");
        assert_eq!(shard("auto", "TASK_ID=4 COUNT=4 MIN=1 MAX=4"), "4/4");
        assert_eq!(shard("auto", "TASK_ID=20 COUNT=3 MIN=10 MAX=30 STEP=10"), "2/3");
        assert_eq!(shard("auto/3", "JOB_COMPLETION_INDEX=2"), "3/3");
    }

    #[test]
    fn a_shard_that_would_leave_work_out_is_refused() {
        for (text, variables, says) in [
            ("0/4", "", "numbered from 1 to 4"),
            ("5/4", "", "numbered from 1 to 4"),
            ("1/0", "", "from 1 to 10000"),
            ("2", "", "expected I/N"),
            ("auto", "", "neither SLURM_ARRAY_TASK_ID"),
            ("auto", "JOB_COMPLETION_INDEX=0", "auto/N"),
            ("auto", "TASK_ID=1 COUNT=3 MIN=1 MAX=7", "have gaps"),
        ] {
            assert!(shard(text, variables).contains(says), "{text}: {}", shard(text, variables));
        }
    }
}
