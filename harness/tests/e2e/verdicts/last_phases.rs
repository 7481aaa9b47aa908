//! The recovery and the final reads with a client that loses or hides data, starts slowly, or starts no more.

use squall_testkit::has;

use crate::squall::Folder;

/// A client that is its own store. Its argument says what happens at each start after the first write.
const CLIENT: &str = r#"
import json, os, pathlib, sys, time
flaw, file = sys.argv[1], pathlib.Path(os.environ["SQUALL_RUN"].replace("/", "-"))
data = json.loads(file.read_text()) if file.exists() else {}
is_first = not data
if not is_first and flaw == "forgets":
    data = {key: value for key, value in data.items() if int(key) >= 10}
if not is_first and flaw == "slow":
    time.sleep(3)
if not is_first and flaw == "broken":
    sys.exit("the licence has expired")
for line in sys.stdin:
    op = json.loads(line)
    if is_first and flaw != "forgets" and len(data) > 10:
        time.sleep(600)
    for step in op["value"]:
        if step[0] == "w":
            data[str(step[1])] = step[2]
        step[2] = data.get(str(step[1]))
    file.write_text(json.dumps(data))
    print(json.dumps({"id": op["id"], "type": "ok", "value": op["value"]}), flush=True)
"#;

const TARGET: &str =
    "nodes = 1\noptions = { flaw = 'none' }\nprocess = [{ name = 'db', argv = ['sleep', '600'] }]
client = { op-sets = ['txn-register'], argv = ['python3', 'client.py', '{flaw}'] }";

const TEST: &str = "test -t db.toml -c 1 --rate 100 --ops-per-key 2 --time-limit 1s";

fn folder() -> Folder {
    let folder = Folder::new();
    folder.write("client.py", CLIENT);
    folder.write("db.toml", TARGET);
    folder.write("pause.toml", "step = [{ at = '100ms', for = '100ms', fault = 'pause@n1' }]");
    folder
}

/// Regression: only the youngest keys were read at the end.
#[test]
fn a_store_that_loses_its_oldest_keys_is_not_valid() {
    if has(&["python3"]) {
        let (folder, test) = (folder(), format!("{TEST} -o flaw=forgets --eventually-within 0s"));
        folder.squall(&format!("{test} -w rw-register")).code(1);
        folder
            .squall_once(&format!("{test} -w write-skew"))
            .code(2)
            .says("did not find the acknowledged writes");
    }
}

/// Regression: each new client was killed before it had started, and the server was "not recovered".
#[test]
fn the_start_of_a_client_is_not_blamed_on_the_server() {
    if has(&["python3"]) {
        let folder = folder();
        let test =
            format!("{TEST} -w write-skew --schedule pause.toml --op-timeout 500ms --recover-within 2s");
        folder.squall(&format!("{test} -o flaw=slow")).code(0);
        let said = folder.squall_once(&format!("{test} -o flaw=broken --eventually-within 0s")).code(2);
        said.says("the licence has expired");
    }
}

/// A client that is its own set. Its argument says whether it loses its third element, or only hides it for a while.
const SET_CLIENT: &str = r#"
import json, os, pathlib, sys
flaw, file = sys.argv[1], pathlib.Path(os.environ["SQUALL_RUN"].replace("/", "-"))
elements = json.loads(file.read_text()) if file.exists() else []
hides = flaw == "loses" or not elements
for line in sys.stdin:
    op = json.loads(line)
    if op["f"] == "add":
        elements.append(op["value"])
        file.write_text(json.dumps(elements))
    value = op["value"] if op["f"] == "add" else elements[:2] + elements[3 if hides else 2:]
    print(json.dumps({"id": op["id"], "type": "ok", "value": value}), flush=True)
"#;

/// Regression: a run ended at the first read that lacked an element, and called the element lost.
#[test]
fn a_missing_element_is_reported_as_lost_only_if_the_final_reads_lack_it() {
    if !has(&["python3"]) {
        return;
    }
    for (flaw, anomaly) in [("loses", "lost-write"), ("hides", "stale-read")] {
        let folder = folder();
        folder.write("client.py", SET_CLIENT);
        folder.write("db.toml", TARGET.replace("txn-register", "set"));
        let test = format!("test -t db.toml -w set-reads -c 1 --rate 50 --time-limit 30m -o flaw={flaw}");
        let said = folder.squall_once(&test).code(1);
        assert_eq!(said.line("next"), format!("squall explain {anomaly}"), "{said:#?}");
        assert!(!folder.run().history().is_cut_off());
        folder.squall("check latest").code(1).says(anomaly);
    }
}
