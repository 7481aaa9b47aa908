//! Applications that have a test program and no client.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};

use squall_testkit::has;

use super::till;
use crate::squall::Folder;

/// A test program whose action connects to this port of its node.
fn connecting(port: u16) -> String {
    format!(
        "import socket\nfrom squall import action, run\n@action\ndef connect(t):\n    \
         socket.create_connection((t.address(), {port})).close()\nrun()\n"
    )
}

/// Runs a test in which the action must work, and never meet a closed port.
#[track_caller]
fn connects(folder: &Folder, flags: &str) {
    folder.squall(&format!("test {flags} --time-limit 1s")).code(0);
    let history = folder.latest().history();
    assert!(history.iter().any(|event| event.f() == "connect"), "{flags}");
    assert_eq!(history.iter().find_map(|event| event.error().map(str::to_owned)), None, "{flags}");
}

#[test]
fn an_address_and_a_test_program_suffice_for_a_running_application() {
    if !has(&["python3"]) {
        return;
    }
    let (folder, listener) = (Folder::new(), TcpListener::bind("127.0.0.1:0").unwrap());
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || listener.incoming().count());
    folder.write("page.py", connecting(address.port()));
    connects(&folder, &format!("--running {address} --test page.py"));
    folder.write("running.toml", format!("test = 'page.py'\nrunning.clients = ['{address}']"));
    connects(&folder, "--running running.toml");
    assert!(folder.squall(&format!("test --running {address}")).code(254).stderr.contains("--test FILE"));
}

#[test]
fn the_client_table_chooses_the_nodes_for_a_test_program() {
    if !has(&["python3"]) {
        return;
    }
    let folder = till("");
    folder.write("page.py", connecting(8080));
    let file = "nodes = 2\ntest = 'page.py'\nclient.on = [2]\nready.tcp = 8080\nprocess = [
        { name = 'worker', on = [1], argv = ['sleep', '600'] },
        { name = 'till', on = [2], argv = ['python3', '{folder}/till.py'] }]";
    folder.write("roles.toml", file);
    connects(&folder, "-t roles.toml");
}

/// Regression: `init` got the variables of its process with a literal `{data}`.
#[test]
fn placeholders_in_variables_are_replaced_for_init() {
    let folder = Folder::new();
    let file = "nodes = 1\nrule = [{ name = 'set up', exec = 'test -e {data}/of-n1' }]
        [[process]]\nname = 'app'\nargv = ['sleep', '600']
        env.FILE = '{data}/of-{node}'\ninit = ['sh', '-c', 'touch $FILE']";
    folder.write("app.toml", file);
    folder.squall("test -t app.toml --time-limit 1s").code(0);
}

/// A server that answers one line with this text, and closes the connection.
fn answering(text: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = BufReader::new(&stream).read_line(&mut String::new());
            let _ = stream.write_all(text.as_bytes());
        }
    });
    address
}

/// Regression: the rule for the second node went to the first one's port, and a closed connection counted as an answer.
#[test]
fn a_rule_gets_the_answer_of_its_own_node_among_those_with_one_ip_address() {
    for (answer, code) in [("ok", 0), ("bad", 1), ("", 2)] {
        let (folder, first, second) = (Folder::new(), answering("ok"), answering(answer));
        let file = format!(
            "running.clients = ['{first}', '{second}']
            load = [{{ name = 'idle', run = 'true' }}]
            rule = [{{ name = 'fine', on = 'n2', tcp = {}, say = 'state', contains = 'ok' }}]",
            first.port()
        );
        folder.write("running.toml", file);
        let said =
            folder.squall("test --running running.toml --time-limit 1s --accept setup:address").code(code);
        assert!(said.stdout.contains("nodes share 127.0.0.1"), "{said:#?}");
    }
}
