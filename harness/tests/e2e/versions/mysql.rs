//! Logging in to MySQL with a password and without TLS.

use super::newest_or_skip;
use crate::servers::Server;
use crate::squall::{Folder, ended};

/// MySQL 9 has only `caching_sha2_password`, whose first login after a start needs TLS or the server's RSA key.
/// Regression: the run waited a minute and then said only "it did not reply".
#[test]
fn the_first_login_succeeds_and_a_refused_one_gives_its_reason() {
    let Some(programs) = newest_or_skip(&["mysql/bin"]) else { return };
    let (folder, mysqld) = (Folder::new(), format!("{}/mysqld", programs.split_once('=').unwrap().1));
    // The password is longer than the 20 bytes with which it is masked.
    let password = "open-sesame-open-sesame-open";
    folder.write("right", password);
    folder.write("wrong", "abracadabra");
    let user = format!("CREATE USER app IDENTIFIED BY '{password}';");
    folder.write("users.sql", format!("CREATE DATABASE squall;\n{user}\nGRANT ALL ON *.* TO app;\n"));
    let here = folder.path().display();
    let common = format!("--no-defaults --user=root --datadir={here}/db");
    ended(folder.command(&mysqld).args(common.split(' ')).arg("--initialize-insecure")).code(0);
    let server = Server::start(
        &folder,
        &format!(
            "{mysqld} {common} --bind-address=127.0.0.1 --port=PORT --mysqlx=OFF --socket={here}/socket \
             --init-file={here}/users.sql"
        ),
    );
    let test = format!("--running 127.0.0.1:{} --time-limit 1s -o user=app -o password-file", server.port);
    let said = folder.squall(&format!("test -t mysql {test}=right")).code(0);
    assert!(said.stdout.starts_with("VALID  register: "), "{said:#?}");

    let file = folder.squall("explain mysql").stdout;
    folder.write("impatient.toml", file.replace("[ready]\n", "[ready]\nwithin = '1s'\n"));
    let said = folder.squall(&format!("test -t impatient.toml {test}=wrong")).code(4);
    let error = said.stderr.lines().find(|line| line.contains("does not answer"));
    assert!(error.is_some_and(|line| line.contains("1045 Access denied for user 'app'")), "{said:#?}");
}
