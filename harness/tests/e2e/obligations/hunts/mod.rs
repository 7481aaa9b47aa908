//! A hunt finishes what it began, and exits with 0 only if it has tested the system.

mod sabotage;

use squall_testkit::{has, runs_long_tests, tries};

use super::{program, shelf};
use crate::squall::Folder;

const FLAGS: &str = "-t shelf.toml --schedule kill.toml -c 2 --rate 40 --time-limit 1s --recover-within 3s";

/// A folder with a test program and a schedule that restarts the server.
fn killed_shelf(test: &str) -> Folder {
    let folder = shelf("test = 'test.py'");
    folder.write("test.py", program(test));
    folder.write("kill.toml", "step = [{ at = '400ms', for = '100ms', fault = 'kill' }]");
    folder
}

/// Regression: the runs that waited for their rule were dropped without a word, and the hunt exited with 0.
#[test]
fn a_run_that_is_past_its_faults_outlasts_the_time_limit_and_another_is_counted() {
    if !has(&["python3"]) {
        return;
    }
    let hunt = |seconds: u32, flags: &str| {
        let test =
            format!("@action\ndef a(t): pass\n@eventually(within={seconds})\ndef done(t): return False");
        killed_shelf(&test).squall_once(&format!("hunt {flags} -j 1 --trials 0 --for {seconds}s"))
    };
    let mut hunts =
        tries([4, 12, 40], "the time was up before the clients began").map(|time| hunt(time, FLAGS));
    hunts.find(|said| !said.stdout.contains("no run began")).unwrap().code(1).says("was still false");
    hunt(2, &FLAGS.replace("--time-limit 1s", "--time-limit 10m")).code(4).says("cut off 1 run");
}

#[test]
fn without_a_time_limit_a_hunt_says_how_long_it_takes_and_passes() {
    if !runs_long_tests() {
        return;
    }
    let hunt = "hunt -w set -n kill --nodes 1 -c 2 --rate 100 --interval 300ms --time-limit 2s -j 4";
    Folder::new().squall_once(hunt).code(0).says("a pass will take about").says("passed: nothing found");
}
