//! Restores and upgrades neither pass without having been tested, nor are blamed for what squall did.

use squall_testkit::has;

use super::{TEST, program, shelf};
use crate::squall::{Folder, Said};

const CLIENT: &str = "
client = { driver = 'http', port = 8080, http.set.add = { get = '/add/{value}', ok = 200 }, \
http.set.read = { get = '/read', ok = 200 } }
";

fn run(folder: &Folder, fault: &str, flags: &str) -> Said {
    folder.write("faults.toml", format!("step = [{{ at = '1s', for = '100ms', fault = '{fault}' }}]"));
    folder.squall_once(&format!("{TEST} -w set --schedule faults.toml {flags}"))
}

#[test]
fn a_restore_shows_that_the_data_was_gone_and_no_rule_sees_that() {
    if !has(&["python3"]) {
        return;
    }
    let rule = "seen = set()\n@always(every=0.05)\ndef nothing_is_lost(t):
    items = set(t.http('GET', ':8080/read').body)\n    assert seen <= items\n    seen.update(items)";
    for key in ["load", "restore"] {
        let with = |file: &str| {
            let (take, back) =
                (format!("cp {file} {{backup.file}}"), format!("sleep 0.5; cp {{backup.file}} {file}"));
            let folder =
                shelf(&format!("{CLIENT}backup = {{ take.exec = '{take}', {key}.exec = '{back}' }}"));
            folder.write("test.py", program(rule));
            folder
        };
        let said =
            run(&with("{data}/items"), "restore", "--test test.py").code(0).says("1 restore, all confirmed");
        assert!(!said.stdout.contains("No read has shown"), "{said:#?}");
        run(&with("/tmp/items"), "restore", "-o flaw=elsewhere")
            .code(2)
            .says("could still be read after the nodes were wiped");
    }
}

#[test]
fn an_upgrade_says_that_it_killed_a_node_and_names_the_version_that_crashed() {
    if !has(&["python3"]) {
        return;
    }
    let upgrade = |flaw: &str| {
        let folder = shelf(&format!("{CLIENT}upgrade = {{ option = 'release', versions = ['1', '2'] }}"));
        run(&folder, "upgrade", &format!("-o flaw={flaw}"))
    };
    std::thread::scope(|scope| {
        scope.spawn(|| upgrade("drains").code(0).says("An upgrade killed n1"));
        scope.spawn(|| upgrade("drains-first").code(2).says("An upgrade killed n1"));
        upgrade("dies-at-stop").code(1).says("were 1 on n1");
    });
}
