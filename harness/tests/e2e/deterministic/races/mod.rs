//! Pause points, threads that spin, and the moment at which a race was decided.

use squall_testkit::{has, runs_long_tests};

use super::{compiled, same_twice};
use crate::commands::files::fits;
use crate::squall::{Folder, ended};
use crate::versions::cached_or_skip;

const TEST: &str = "test --deterministic -t own.toml --time-limit 3s --seed 1";

fn counter_in_c() -> Folder {
    compiled("count.c", include_str!("count.c"), "cc -Wall -Werror -O2 -g -pthread count.c -o program")
}

/// Writes a target file that runs the program once with each of these arguments.
fn run_with(folder: &Folder, arguments: &[&str]) {
    let program = folder.path().join("program");
    let process =
        |(nth, argument)| format!("[[process]]\nname = 'p{nth}'\nargv = [{program:?}, '{argument}']\n");
    let processes = String::from_iter(arguments.iter().enumerate().map(process));
    folder.write(
        "own.toml",
        format!("nodes = 1\nload = [{{ name = 'wait', run = 'sleep 0.1' }}]\n{processes}"),
    );
}

#[test]
fn a_lost_update_between_two_instructions_is_found_and_shrunk_to_its_line() {
    let folder = counter_in_c();
    run_with(&folder, &["racy"]);
    folder.squall_once(TEST).code(0);
    let found = folder.squall_once(&format!("{TEST} --pauses program")).code(1);
    assert!(found.line("exact").starts_with("a second run was the same"), "{found:#?}");
    fits("pauses.json", &[folder.latest().text("pauses.json").parse().unwrap()]);

    let shrunk = folder.squall_once("shrink --seed 1 --for 20m").code(1);
    let line = include_str!("count.c").lines().position(|line| line.contains("the race")).unwrap() + 1;
    let place = format!(" in add_one (count.c:{line})");
    assert!(shrunk.line("paused").contains(" at 1 of the 1 point"), "{shrunk:#?}");
    let mut at_jump = shrunk.stdout.lines().filter(|line| line.contains("a pause of n1 program thread"));
    assert!(at_jump.next().is_some_and(|line| line.ends_with(&place)), "{shrunk:#?}");
    assert!(shrunk.line("debug").contains(" --hold-at "));
    let report = std::fs::read_to_string(folder.path().join(shrunk.line("report"))).unwrap();
    assert!(report.contains("the run was decided between") && report.contains("\"futures\":{\"moments\""));
    let again = folder.squall_once(shrunk.line("again").strip_prefix("squall ").unwrap()).code(1);
    assert!(again.line("exact").starts_with("the same "), "{again:#?}");
}

/// The hunt is given no rate either, and a run under full load would never end.
#[test]
fn a_hunt_pauses_threads_by_itself() {
    let folder = counter_in_c();
    run_with(&folder, &["racy"]);
    let found =
        folder.squall_once("hunt --deterministic -t own.toml -n none --seed 1 --trials 0 --for 10m").code(1);
    assert!(
        found.stdout.contains("an update is lost") && found.stdout.contains(" pause points in "),
        "{found:#?}"
    );
}

#[test]
fn commits_are_paused_one_at_a_time_and_a_hunt_names_the_point() {
    let folder = compiled(
        "commit.c",
        include_str!("commit.c"),
        "cc -Wall -Werror -O2 -g -pthread commit.c -o program",
    );
    run_with(&folder, &["{data}/log"]);
    let flags = "--deterministic -t own.toml -n none --time-limit 3s --seed 1";
    folder.squall_once(&format!("test {flags}")).code(0);
    let found = folder.squall_once(&format!("test {flags} --pauses after-sync:program")).code(1);
    assert!(found.line("exact").starts_with("a second run was the same"), "{found:#?}");
    let log = squall_results::Run::at(folder.latest().path("")).pauses();
    assert!(log.pauses.len() > 10 && log.places.values().all(|it| !it.starts_with("begin")), "{log:#?}");
    assert!(log.pauses.windows(2).all(|two| two[0].time_ns + two[0].length_ns <= two[1].time_ns));

    let found = folder.squall_once(&format!("hunt {flags} --pauses after-sync:program --for 5m")).code(1);
    let again = found.line("again").trim_start_matches("squall ").to_owned();
    found
        .says("after a thread was paused")
        .says("--pauses after-sync:program+0x")
        .says("in finish (commit.c:");

    ended(folder.command("objcopy").args(["--strip-debug", "--strip-symbol=finish", "program"])).code(0);
    folder.squall_once(&again).code(1).says(" < commit");
}

/// The cycle of SYSTEMS.md. The version is fixed, since a later one may have mended it.
#[test]
fn postgresql_commits_a_cycle_if_a_commit_is_overtaken() {
    let Some(programs) = cached_or_skip(&["postgresql-13.2/bin".to_owned()]) else { return };
    let hunt = format!(
        "hunt -t postgres -o programs={} --strategies paused-commits --for 9m",
        programs[0].display()
    );
    Folder::new().squall_once(&hunt).code(1).says("after a thread was paused");
}

#[test]
fn correct_programs_are_not_accused_and_spinning_threads_repeat() {
    let folder = counter_in_c();
    run_with(&folder, &["mutex", "atomic", "spin", "backoff"]);
    let said = same_twice(&folder, "-t own.toml --time-limit 2s --pauses program").code(0);
    assert!(said.stdout.contains("program spins in a loop that counts its rounds"), "{said:#?}");
    let steps = zstd::decode_all(std::fs::File::open(folder.run().path("steps.log.zst")).unwrap()).unwrap();
    let steps = String::from_utf8(steps).unwrap();
    assert!(steps.contains(": spin\n") && !steps.contains(": preempted\n"));
}

#[test]
fn mistakes_in_pauses_are_explained() {
    let folder = counter_in_c();
    run_with(&folder, &["mutex"]);
    let said = folder.squall_once(&format!("{TEST} --pauses libnone,program+0x1")).code(2);
    for warning in ["libnone: the target has loaded no such", "program+0x1: the target has no such point"] {
        assert!(said.stdout.contains(warning), "{said:#?}");
    }
    assert!(folder.squall_once("test --pauses all").code(254).stderr.contains("need --deterministic"));
    let hunt = folder.squall_once("hunt --deterministic -t own.toml -n none --pauses libnone -j 1 --for 3s");
    assert!(hunt.code != 0 && hunt.stdout.contains("no run reached a pause point"), "{hunt:#?}");
}

#[test]
fn a_program_is_chosen_by_the_name_of_its_symbolic_link() {
    let folder = counter_in_c();
    std::fs::rename(folder.path().join("program"), folder.path().join("real")).unwrap();
    std::os::unix::fs::symlink("real", folder.path().join("program")).unwrap();
    run_with(&folder, &["mutex"]);
    folder.squall_once(&format!("{TEST} --pauses program")).code(0);
    assert!(folder.latest().holds("pauses.json", "real+0x"));
}

fn only_the_racy_mode_is_accused(folder: &Folder) {
    let hunt = "hunt --deterministic -t own.toml -n none --seed 1 --trials 0";
    run_with(folder, &["racy"]);
    assert!(folder.squall_once(&format!("{hunt} --for 10m")).code(1).stdout.contains("an update is lost"));
    run_with(folder, &["correct"]);
    folder.squall_once(&format!("{hunt} --for 1m --accept inconclusive")).code(0);
}

#[test]
fn a_race_in_rust() {
    if runs_long_tests() && has(&["rustc"]) {
        let command = "rustc --edition=2024 -Dwarnings -O -g count.rs -o program";
        only_the_racy_mode_is_accused(&compiled("count.rs", include_str!("count.rs"), command));
    }
}

#[test]
fn a_race_in_go() {
    if runs_long_tests() && has(&["go"]) {
        only_the_racy_mode_is_accused(&compiled(
            "count.go",
            include_str!("count.go"),
            "go build -o program count.go",
        ));
    }
}

/// The WAL-reset bug of SQLite 3.7.0 to 3.51.2: <https://sqlite.org/wal.html#walresetbug>.
#[test]
fn sqlite_corrupts_its_database_if_a_checkpoint_is_paused() {
    if !runs_long_tests() || !has(&["sqlite3"]) {
        return;
    }
    let folder =
        compiled("wal.c", include_str!("wal.c"), "cc -Wall -Werror -O2 wal.c -l:libsqlite3.so.0 -o program");
    let is_fixed = ended(folder.command("sqlite3").arg("--version")).stdout.as_str() >= "3.51.3";
    run_with(&folder, &["{data}/db", "{data}/db"]);
    folder
        .squall_once("hunt --deterministic -t own.toml -n none --trials 0 --for 5m")
        .code(i32::from(!is_fixed));
}
