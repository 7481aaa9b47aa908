//! The example in `examples/shop`: each of its bugs breaks a rule, and the correct shop breaks none.

use squall_testkit::{has_fuse, runs_long_tests};

use super::builder::Images;
use crate::guide::{follow_in, section};
use crate::squall::{SQUALL, Said};

const VARIABLES: &str = "POSTGRES_IMAGE=./postgres.tar\nREDIS_IMAGE=./redis.tar\nNATS_IMAGE=./nats.tar
PYTHON_IMAGE=./python.tar\n";

/// A folder with the images of the shop, and the variables that name them.
fn images_or_skip() -> Option<Images> {
    let images = Images::new();
    images.build_postgres_or_skip()?;
    images.build_redis_or_skip()?;
    images.build_nats_or_skip()?;
    images.build_python_or_skip()?;
    images.folder.write(".env", VARIABLES);
    Some(images)
}

fn shop_or_skip() -> Option<Images> {
    let images = images_or_skip()?;
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/shop");
    images.shell(&format!("cp -R '{example}/app' '{example}/compose.yaml' '{example}/test.py' ."));
    Some(images)
}

/// The arguments that test the shop, with one fault every 3 s.
fn command(images: &Images, args: &str, faults: &[&str]) -> String {
    let steps = faults.iter().zip((2..).step_by(3));
    let steps = steps.map(|(fault, at)| format!("[[step]]\nat = '{at}s'\nfor = '2s'\nfault = '{fault}'\n"));
    images.folder.write("faults.toml", String::from_iter(steps));
    let schedule = if faults.is_empty() { "" } else { " --schedule faults.toml" };
    format!("test -t compose.yaml{schedule} {args} --time-limit {}s", 3 + 3 * faults.len())
}

fn test(images: &Images, args: &str, faults: &[&str], enough: impl Fn(&Said) -> bool) -> Said {
    images.folder.repeated(&command(images, args, faults), enough, |args| images.squall(args))
}

#[track_caller]
fn assert_found(images: &Images, bug: &str, faults: &[&str], details: &[&str]) {
    let args = command(images, &format!("--rate 0 -o var.BUG={bug}"), faults);
    let said = images.folder.until_race(&args, |args| images.squall(args)).code(1);
    let words = Vec::from_iter(said.stdout.split_whitespace()).join(" ");
    assert!(details.iter().any(|it| words.contains(it)) && words.contains("(test.py:"), "{bug}: {said:#?}");
}

#[test]
fn the_shop_is_valid_until_it_charges_twice() {
    if !runs_long_tests() {
        return;
    }
    let Some(images) = shop_or_skip() else { return };
    let has_shipped = |_: &Said| images.folder.latest().holds("nodes/worker-1/worker.log", "is charged");
    let said = test(&images, "-o var.BUG=none", &[], has_shipped).code(0);
    assert!(has_shipped(&said), "{said:#?}");
    assert_found(&images, "double-charge", &[], &["\"nobody is charged twice\" was broken"]);
}

fn follow(images: &Images, name: &str, text: &str) {
    let shell = || {
        let mut shell = images.folder.command("sh");
        shell.env("XDG_CACHE_HOME", images.scratch());
        shell
    };
    follow_in(&images.folder, shell, name, text);
}

#[test]
fn the_tutorial_finds_a_bug_in_the_shop_without_a_registry() {
    let Some(images) = images_or_skip() else { return };
    images.shell("rm .env *.tar");
    follow(&images, "APPLICATION.md", &section("APPLICATION.md", "5. A compose stack"));
}

#[test]
fn the_other_bugs_of_the_shop_are_found() {
    if !runs_long_tests() {
        return;
    }
    let Some(images) = shop_or_skip() else { return };
    assert_found(&images, "oversell", &[], &["\"no item is oversold\" was broken"]);
    assert_found(&images, "stale-cache", &[], &["is charged, but its page says placed"]);
    assert_found(&images, "dual-write", &["kill:queue"], &["was never charged"]);
    let lost = ["was never charged", "has the status 404", "its page says placed"];
    assert_found(&images, "early-ack", &["kill:db"; 6], &lost);
}

#[test]
fn faults_at_single_calls_expose_bugs_of_the_shop() {
    if !runs_long_tests() {
        return;
    }
    let Some(images) = shop_or_skip() else { return };
    for (bug, act, call, details) in [
        ("new-key", "lose-reply", "worker>payments POST /charges", "was charged twice"),
        ("retry-commit", "lose-reply", "api>db COMMIT after INSERT deliveries", "was booked twice"),
        ("ignore-status", "error", "worker>payments POST /charges", "was never charged"),
    ] {
        assert_found(&images, bug, &[&format!("call:{act}@{call}")], &[details]);
    }
}

#[test]
fn the_correct_shop_survives_kills_pauses_partitions_and_power_failures() {
    if !runs_long_tests() || !has_fuse() {
        return;
    }
    let Some(images) = shop_or_skip() else { return };
    let faults = [
        "kill:queue",
        "kill:worker",
        "pause:db",
        "partition:db",
        "kill:api",
        "partition:queue",
        "kill:db",
        "pause:cache",
        "power:lost@all",
    ];
    let kinds = ["kill", "pause", "partition", "power"];
    test(&images, "-o var.BUG=none", &faults, |_| images.folder.latest().confirms(&kinds)).code(0);
    assert!(images.folder.latest().confirms(&kinds));
}

#[test]
fn a_shop_that_exits_on_every_error_and_relies_on_its_policies_has_no_finding() {
    if !runs_long_tests() {
        return;
    }
    let Some(images) = shop_or_skip() else { return };
    images.shell(
        r#"sed -i 's/unless-stopped/always/' compose.yaml
        sed -i 's/status, result = 503.*/__import__("os")._exit(1)/' app/web.py
        sed -i 's/print(f"starting again.*/raise/' app/worker.py
        sed -i 's/contextlib.suppress(OSError), //' app/api.py"#,
    );
    let args = "hunt -t compose.yaml --for 10m --keep-runs --accept inconclusive";
    let mut hunt = images.with_cache(images.folder.command(SQUALL), args);
    let output = hunt.output().unwrap();
    println!("{}", String::from_utf8_lossy(&output.stdout));
    assert!(output.status.success(), "{output:?}");
    assert!(images.folder.runs().iter().any(|run| run.holds("verdict.json", "restarted by its policy")));
}
