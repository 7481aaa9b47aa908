//! Recognizes the services for which squall has a client, and how to log in to them.

use std::path::Path;

use crate::clients::login::Login;
use crate::spec::process::Process;
use crate::spec::service::{Service, Source};

/// A kind of server.
pub(super) struct Kind {
    pub(super) driver: &'static str,
    programs: &'static [&'static str],
    /// The last parts of the names of its usual images.
    images: &'static [&'static str],
    /// For each way to log in: the variables or flags that give the user, the password and the database. `=NAME` is a
    /// user whom the password alone creates.
    logins: &'static [[&'static str; 3]],
}

const fn kind(
    driver: &'static str,
    programs: &'static [&'static str],
    images: &'static [&'static str],
    logins: &'static [[&'static str; 3]],
) -> Kind {
    Kind { driver, programs, images, logins }
}

const KINDS: &[Kind] = &[
    kind("etcd", &["etcd"], &["etcd"], &[]),
    kind("memcached", &["memcached"], &["memcached"], &[]),
    kind(
        "mongodb",
        &["mongod"],
        &["mongo", "mongodb"],
        &[["MONGO_INITDB_ROOT_USERNAME", "MONGO_INITDB_ROOT_PASSWORD", ""]],
    ),
    kind("mqtt", &["mosquitto"], &["eclipse-mosquitto", "mosquitto"], &[]),
    kind(
        "mysql",
        &["mysqld", "mariadbd"],
        &["mysql", "mariadb", "mariadb-galera", "percona"],
        &[
            ["=root", "MYSQL_ROOT_PASSWORD", "MYSQL_DATABASE"],
            ["=root", "MARIADB_ROOT_PASSWORD", "MARIADB_DATABASE"],
            ["MYSQL_USER", "MYSQL_PASSWORD", "MYSQL_DATABASE"],
            ["MARIADB_USER", "MARIADB_PASSWORD", "MARIADB_DATABASE"],
        ],
    ),
    kind("nats", &["nats-server"], &["nats"], &[["--user", "--pass", ""]]),
    kind(
        "postgres",
        &["postgres"],
        &["postgres", "postgresql", "postgis", "pgvector", "timescaledb", "citus"],
        &[
            ["POSTGRES_USER", "POSTGRES_PASSWORD", "POSTGRES_DB"],
            ["POSTGRESQL_USERNAME", "POSTGRESQL_PASSWORD", "POSTGRESQL_DATABASE"],
        ],
    ),
    kind(
        "rabbitmq",
        &["rabbitmq-server"],
        &["rabbitmq"],
        &[["RABBITMQ_DEFAULT_USER", "RABBITMQ_DEFAULT_PASS", ""]],
    ),
    kind("redis", &["redis-server", "valkey-server"], &["redis", "valkey"], &[["", "--requirepass", ""]]),
    kind("redis-sentinel", &["redis-sentinel", "valkey-sentinel"], &["redis-sentinel"], &[]),
    kind("zookeeper", &["zkServer.sh"], &["zookeeper", "cp-zookeeper"], &[]),
];

/// Words that stand before the program of a command.
const WRAPPERS: [&str; 8] = ["sh", "bash", "exec", "tini", "dumb-init", "env", "-c", "--"];

/// The kind of server that a process runs, judged by its command or else by the name of its image. `argv` may lack
/// the parts that the image gives.
pub(super) fn recognize(process: &Process, argv: &[String]) -> Option<&'static Kind> {
    let line = argv.join(" ");
    let programs = Vec::from_iter(line.split([';', '&', '|', '\n']).filter_map(|command| {
        let mut names = command.split_whitespace().map(|word| word.rsplit('/').next().unwrap_or(word));
        names.find(|name| !WRAPPERS.contains(name) && !name.contains("entrypoint") && !name.contains('='))
    }));
    let is_sentinel = line.contains("--sentinel");
    let programs = if is_sentinel { vec!["redis-sentinel"] } else { programs };
    let of_image = || {
        let service = process.service.as_ref()?;
        let has_program = service.command.iter().flatten().next().is_some_and(|word| !word.starts_with('-'));
        let name = process.image.as_ref()?.split('@').next()?.rsplit('/').next()?.split([':', '.']).next()?;
        KINDS.iter().find(|kind| kind.images.contains(&name) && !has_program && service.entrypoint.is_none())
    };
    KINDS.iter().find(|kind| kind.programs.iter().any(|name| programs.contains(name))).or_else(of_image)
}

impl Kind {
    /// The login that the settings of a service create.
    pub(super) fn login(&self, process: &Process) -> Option<Login> {
        let service = process.service.as_ref()?;
        let words = service.command.iter().flatten().flat_map(|word| word.split_whitespace());
        let value = |name: &str| {
            let of_flag = || words.clone().skip_while(|word| *word != name).nth(1).map(str::to_owned);
            let of_file = || content(service, process.env.get(&format!("{name}_FILE"))?.as_ref());
            let value = process.env.get(name).cloned().or_else(of_flag).or_else(of_file);
            value.filter(|value| !value.is_empty() && !value.starts_with('$'))
        };
        let with_password = self.logins.iter().find(|[_, password, _]| value(password).is_some());
        let [user, password, database] = with_password.or(self.logins.first())?;
        let is_open = process.env.keys().any(|name| name.contains("ALLOW_EMPTY_"));
        let fixed = user.strip_prefix('=').filter(|_| with_password.is_some() || is_open);
        let (user, password) = (fixed.map(str::to_owned).or_else(|| value(user)), value(password));
        // MariaDB's image takes each variable by either name.
        let database =
            value(database).or_else(|| self.logins.iter().find_map(|[.., database]| value(database)));
        Some(Login { user, password, database, ..Login::default() })
    }
}

/// The text of a secret or another file that a service mounts.
fn content(service: &Service, path: &Path) -> Option<String> {
    let text = match &service.mounts.iter().find(|mount| mount.target == path)?.source {
        Source::Text { text, .. } => text.clone(),
        Source::Bind(file) => std::fs::read_to_string(file).ok()?,
        _ => return None,
    };
    Some(text.trim_end_matches('\n').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_recognized_by_its_program_or_image_and_a_tool_in_that_image_is_not() {
        let driver = |image: &str, command: &str| {
            let argv = Vec::from_iter(command.split_terminator(' ').map(str::to_owned));
            let service =
                Service { command: Some(argv.clone()).filter(|it| !it.is_empty()), ..Service::default() };
            let process =
                Process { image: Some(image.to_owned()), service: Some(service), ..Process::default() };
            recognize(&process, &argv).map(|kind| kind.driver)
        };
        assert_eq!(driver("postgres:17-alpine", ""), Some("postgres"));
        assert_eq!(driver("registry.example:5000/bitnami/etcd@sha256:00", "--name a"), Some("etcd"));
        assert_eq!(driver("own", "sh -c mkdir /d && exec /usr/bin/redis-server"), Some("redis"));
        assert_eq!(driver("redis", "redis-server a.conf --sentinel"), Some("redis-sentinel"));
        assert_eq!(driver("postgres", "psql -U postgres"), None);
        assert_eq!(driver("postgres-exporter", ""), None);
    }
}
