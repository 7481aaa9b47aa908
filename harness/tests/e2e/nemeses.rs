//! Every nemesis that `squall list nemeses` prints, alone, on a correct store.

use squall_checkers::history::faults;
use squall_nemeses::registry;

use super::leftovers::{MARKER, Machine};
use super::squall::{Folder, SQUALL, ended};

/// A randomly chosen fault may have no effect, and a busy machine may leave it no time.
const TRIES: u64 = 4;

/// Makes one run, and asserts that it is valid, healed and leaves nothing behind. Returns its number of confirmed
/// faults.
fn confirmed_faults(nemesis: &str, seed: u64) -> usize {
    let (folder, machine, marker) =
        (Folder::new(), Machine::now(), format!("{nemesis}-{}", std::process::id()));
    let seconds = 3 << seed;
    let args = format!(
        "test -q -n {nemesis} --nodes 5 --rate 100 --time-limit {seconds}s --interval 1s --op-timeout 1s \
         --seed {seed}"
    );
    let run = |args: &str| ended(folder.command(SQUALL).args(args.split(' ')).env(MARKER, &marker));
    let said = folder.repeated(&args, |_| true, run).code(0);
    assert!(said.stdout.starts_with("VALID  register: "), "{nemesis}: {said:#?}");
    machine.is_clean_after(&folder, &marker);
    let run = folder.run();
    assert_eq!(run.open_faults(), [0; 0], "{nemesis}: {:#?}", run.faults());
    // File damage is permanent, so a node may rightly refuse to start after it.
    let recovered = said.stdout.contains("recovered in") && !said.stdout.contains("not recovered");
    assert!(recovered || nemesis == "files", "{nemesis}: {said:#?}");
    faults(&run.faults(), 0).iter().filter(|fault| fault.confirmed).count()
}

fn takes_effect_in_some_run(nemesis: &str) {
    let confirmed = squall_testkit::tries(0..TRIES, format!("{nemesis} had no effect"))
        .map(|seed| confirmed_faults(nemesis, seed))
        .find(|confirmed| *confirmed > 0);
    println!("{nemesis}: {} proven", confirmed.unwrap_or_default());
    assert!(confirmed.is_some(), "{nemesis} never took effect in {TRIES} runs");
}

/// The nemeses that need more than the reference KV as it is, and have the tests below; `dns` needs a stack, and
/// is in `images/lookups.rs`. Any new one is tested by default.
const APART: [&str; 8] = ["none", "power", "upgrade", "maintenance", "custom", "restore", "call", "dns"];

#[test]
fn every_nemesis_takes_effect_and_is_healed_and_the_store_stays_correct() {
    let all = registry::BUILT_IN.iter().map(|entry| entry.name);
    let names = Vec::from_iter(all.filter(|name| !APART.contains(name)));
    std::thread::scope(|scope| {
        for some in names.chunks(10) {
            scope.spawn(|| some.iter().copied().for_each(takes_effect_in_some_run));
        }
    });
}

#[test]
fn a_power_failure_takes_effect_and_is_healed_and_the_store_stays_correct() {
    if squall_testkit::has_fuse() {
        takes_effect_in_some_run("power");
    }
}

#[test]
fn an_upgrade_takes_effect_and_the_store_stays_correct() {
    takes_effect_in_some_run("upgrade -o versions=1,2");
}

#[test]
fn maintenance_restores_and_faults_at_calls_take_effect_and_etcd_stays_correct() {
    if squall_testkit::has(&["etcd", "etcdctl"]) {
        for nemesis in ["maintenance", "restore --accept procedure:wipe", "call"] {
            takes_effect_in_some_run(&format!("{nemesis} -t etcd"));
        }
    }
}

#[test]
fn a_handover_can_be_asked_for_without_waiting() {
    let folder = Folder::new();
    let agreed = || folder.run().holds("faults.jsonl", "agreed to hand over");
    folder
        .squall_until("test -t refkv -n leader:ask --nodes 3 --time-limit 2s --interval 500ms", |_| agreed())
        .code(0);
    assert!(agreed(), "{:#?}", folder.run().faults());
}
