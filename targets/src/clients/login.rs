//! Credentials and TLS settings of built-in clients. A target file sets them under `[client]` as `login = { … }`, and
//! `-o` options override them for every target with a built-in client. Passwords come from the environment or from
//! files, so that they never appear in a run, a report or a process list.

use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use tokio::net::TcpStream;

use super::stream::Stream;
use super::tls::Tls;
use crate::options::TargetOptions;

/// The key and the description of each login option.
pub(crate) const OPTIONS: &[(&str, &str)] = &[
    ("user", "name to log in with"),
    ("password-env", "environment variable that holds the password"),
    ("password-file", "file that holds the password"),
    ("database", "database in which clients write (PostgreSQL, MySQL, MongoDB)"),
    ("vhost", "virtual host in which clients write (RabbitMQ)"),
    ("tls", "true to encrypt"),
    ("ca", "file with the CA certificate that signed the servers' certificates"),
    ("cert", "file with a certificate for clients"),
    ("key", "file with its key"),
];

/// The login settings as written in a target file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(crate) struct LoginSpec {
    /// The user name; by default the system's usual user.
    user: Option<String>,
    /// The environment variable that holds the password.
    password_env: Option<String>,
    /// The file that holds the password.
    password_file: Option<PathBuf>,
    /// The database that clients write to (PostgreSQL, MySQL, MariaDB, MongoDB). An SQL database must exist.
    database: Option<String>,
    /// The virtual host that clients of RabbitMQ use; `/` by default. It must exist.
    vhost: Option<String>,
    /// If `true`, clients use TLS.
    tls: bool,
    /// A certificate authority to trust instead of the machine's.
    ca: Option<PathBuf>,
    /// The client's certificate.
    cert: Option<PathBuf>,
    /// The client's private key.
    key: Option<PathBuf>,
}

/// The resolved login settings that clients use.
#[derive(Clone, Default)]
pub(crate) struct Login {
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    pub(crate) database: Option<String>,
    pub(crate) vhost: Option<String>,
    pub(crate) tls: Option<Tls>,
}

/// Omits the password.
impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login")
            .field("user", &self.user)
            .field("tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

impl LoginSpec {
    /// Resolves the settings. Paths in the file are relative to `folder`, and `options` override the file.
    ///
    /// # Errors
    /// If the password cannot be read, or an option is invalid.
    pub(crate) fn login(&self, folder: &Path, options: &TargetOptions) -> Result<Login> {
        let text = |key: &str| options.last(key).map(str::to_owned);
        let file = |key: &str, own: &Option<PathBuf>| {
            text(key).map(PathBuf::from).or_else(|| own.as_ref().map(|own| folder.join(own)))
        };
        let (mut from_env, mut from_file) =
            (self.password_env.clone(), file("password-file", &self.password_file));
        match (text("password-env"), text("password-file")) {
            (Some(_), Some(_)) => bail!("a password comes from password-env or from password-file, not both"),
            (Some(name), None) => (from_env, from_file) = (Some(name), None),
            (None, Some(_)) => from_env = None,
            (None, None) => {}
        }
        let password = match (from_env, from_file) {
            (Some(name), _) => Some(
                std::env::var(&name)
                    .with_context(|| format!("password-env={name}: there is no such environment variable"))?,
            ),
            (None, Some(path)) => {
                let read = fs::read_to_string(&path);
                let text = read.with_context(|| format!("password-file={}", path.display()))?;
                Some(text.trim_end_matches(['\r', '\n']).to_owned())
            }
            (None, None) => None,
        };
        let [ca, cert, key] = [file("ca", &self.ca), file("cert", &self.cert), file("key", &self.key)];
        for path in [&ca, &cert, &key].into_iter().flatten() {
            File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
        }
        let is_on = match options.last("tls") {
            None => self.tls || ca.is_some() || cert.is_some(),
            Some("true") => true,
            Some("false") => false,
            Some(other) => bail!("option tls is true or false, not {other:?}"),
        };
        ensure!(cert.is_some() == key.is_some(), "a certificate for clients needs both cert and key");
        Ok(Login {
            user: text("user").or_else(|| self.user.clone()),
            password,
            database: text("database").or_else(|| self.database.clone()),
            vhost: text("vhost").or_else(|| self.vhost.clone()),
            tls: is_on.then(|| Tls::new(ca.as_deref(), cert.as_deref().zip(key.as_deref()))).transpose()?,
        })
    }
}

/// Splits a target's options into login options and the rest. Names in `own` stay with the target.
///
/// # Errors
/// If a password is given directly as an option, where other users could read it.
pub(crate) fn split(options: &TargetOptions, own: &[&str]) -> Result<(TargetOptions, TargetOptions)> {
    let is_own = |key: &str| own.contains(&key);
    ensure!(
        options.last("password").is_none() || is_own("password"),
        "a password on the command line is visible to all users: use -o password-env=NAME or -o \
         password-file=FILE"
    );
    Ok(options.split(|key| !is_own(key) && OPTIONS.iter().any(|(known, _)| *known == key)))
}

impl Login {
    /// This login, or if the user gave none, the one that a server's settings create.
    pub(crate) fn or(self, of_server: Option<Login>) -> Login {
        match of_server.filter(|_| !self.is_given()) {
            Some(of_server) => Login { database: self.database.or(of_server.database), ..of_server },
            None => self,
        }
    }

    /// Whether a user, a password, a virtual host or TLS is configured.
    pub(crate) fn is_given(&self) -> bool {
        self.user.is_some() || self.password.is_some() || self.vhost.is_some() || self.tls.is_some()
    }

    /// The configured user, or else the system's default user `usual`.
    pub(crate) fn user_or<'a>(&'a self, usual: &'a str) -> &'a str {
        self.user.as_deref().unwrap_or(usual)
    }

    /// Performs the TLS handshake with `host`, if TLS is configured.
    pub(crate) async fn secure(&self, stream: TcpStream, host: &str) -> Result<Stream> {
        match &self.tls {
            Some(tls) => tls.encrypt(stream, host).await,
            None => Ok(Stream::Plain(stream)),
        }
    }

    /// The password; empty if there is none.
    pub(crate) fn password(&self) -> &str {
        self.password.as_deref().unwrap_or_default()
    }

    /// The environment variables that pass the credentials to the systems' own tools, for the probes of a target file.
    pub(crate) fn env(&self) -> Vec<(&'static str, String)> {
        let password = self.password.iter().flat_map(|password| {
            ["REDISCLI_AUTH", "PGPASSWORD", "MYSQL_PWD"].map(|name| (name, password.clone()))
        });
        password.chain(self.user.iter().map(|user| ("PGUSER", user.clone()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn login(text: &str, options: &[&str]) -> Result<Login> {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("secret"), "of the file\n").unwrap();
        let spec: LoginSpec = toml::from_str(text)?;
        let (login, others) = split(&TargetOptions::parse(options)?, &["key"])?;
        assert_eq!(others, TargetOptions::parse(options.iter().filter(|option| option.starts_with("key")))?);
        spec.login(folder.path(), &login)
    }

    #[test]
    fn a_password_comes_from_a_file_or_a_variable_and_is_not_shown() {
        let own = "user = \"me\"\npassword-file = \"secret\"";
        let read = login(own, &["key=7"]).unwrap();
        assert_eq!((read.user_or("you"), read.password()), ("me", "of the file"));
        assert!(!format!("{read:?}").contains("of the file"));
        let read = login(own, &["password-env=PATH", "user=you"]).unwrap();
        assert_eq!((read.user_or("me"), read.password()), ("you", std::env::var("PATH").unwrap().as_str()));
        let error = |options: &[&str]| format!("{:#}", login(own, options).unwrap_err());
        assert!(error(&["password=secret"]).contains("visible to all users"));
        assert!(error(&["password-env=NO_SUCH_NAME"]).contains("no such environment variable"));
        assert!(error(&["password-file=/no/file"]).contains("No such file"));
        assert!(error(&["tls=yes"]).contains("true or false"));
        assert!(error(&["cert=/dev/null"]).contains("both cert and key"));
    }

    #[test]
    fn a_certificate_authority_enables_tls_by_default() {
        assert_eq!(
            login("", &["ca=/dev/null"]).unwrap_err().to_string(),
            "/dev/null contains no certificate"
        );
        assert!(login("", &["tls=true"]).unwrap().tls.is_some());
        assert!(login("", &["ca=/dev/null", "tls=false"]).unwrap().tls.is_none());
        assert!(!login("", &[]).unwrap().is_given());
    }
}
