//! The settings of a compose file's service that a target file does not have.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use squall_node::containers::{Access, ProcessSettings};

#[derive(Clone, Debug, Default)]
pub(crate) struct Service {
    /// The name in the compose file.
    pub(crate) name: String,
    pub(crate) replicas: usize,
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) command: Option<Vec<String>>,
    pub(crate) working_dir: Option<String>,
    pub(crate) post_start: Vec<Hook>,
    /// The names or numbers of the supplementary groups.
    pub(crate) groups: Vec<String>,
    pub(crate) settings: ProcessSettings,
    pub(crate) mounts: Vec<Mount>,
    /// The services whose volumes this one mounts too, and whether it may only read them.
    pub(crate) volumes_from: Vec<(String, bool)>,
    pub(crate) is_read_only: bool,
    pub(crate) network: Network,
    pub(crate) depends_on: Vec<Dependency>,
    pub(crate) health: Health,
    pub(crate) stop_grace: Duration,
    /// Whether the stack is up only once the service has exited with 0.
    pub(crate) must_finish: bool,
}

/// A command that runs beside the service after each start.
#[derive(Clone, Debug)]
pub(crate) struct Hook {
    pub(crate) argv: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) workdir: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub(crate) struct Mount {
    pub(crate) target: PathBuf,
    pub(crate) source: Source,
    pub(crate) is_read_only: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    /// A volume without a name.
    Anonymous,
    /// A named volume, or a folder in one. With `is_filled`, it begins with the image's content.
    Named {
        path: PathBuf,
        is_filled: bool,
        /// The settings of a volume that is a tmpfs. They hold unless it gets those of an image's folder.
        access: Option<Access>,
    },
    /// A file or folder of this machine.
    Bind(PathBuf),
    Tmpfs(Access),
    /// A secret or a config that the compose file gives as text.
    Text {
        text: String,
        access: Access,
    },
}

/// How a service is connected and named.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    /// The service on whose node this one runs (`network_mode: service:NAME`).
    pub(crate) host: Option<String>,
    /// The networks, in the order in which they are searched for a name.
    pub(crate) attachments: Vec<Attachment>,
    pub(crate) hostname: Option<String>,
    pub(crate) domain: Option<String>,
    pub(crate) container_name: Option<String>,
    /// Further names of other services: the service and the name.
    pub(crate) links: Vec<(String, String)>,
    /// Names with their addresses, for `/etc/hosts`.
    pub(crate) extra_hosts: Vec<(String, String)>,
    /// Further lines of `/etc/resolv.conf`.
    pub(crate) resolver_lines: String,
    /// The ports that the service publishes or exposes.
    pub(crate) ports: Vec<u16>,
    /// The TCP ports that it publishes, each with its number on the host, if the file gives one.
    pub(crate) published: Vec<(u16, Option<u16>)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Attachment {
    /// The network's key in the compose file.
    pub(crate) network: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) address: Option<Ipv4Addr>,
}

#[derive(Clone, Debug)]
pub(crate) struct Dependency {
    pub(crate) service: String,
    pub(crate) condition: Condition,
    pub(crate) is_required: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Condition {
    Started,
    Healthy,
    Completed,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// Replaces the image's health check.
    pub(crate) test: Option<Vec<String>>,
    pub(crate) timeout: Option<Duration>,
    /// When Compose would run the check first.
    pub(crate) interval: Option<Duration>,
    pub(crate) start_period: Option<Duration>,
    pub(crate) retries: Option<u32>,
}

impl Health {
    /// When Compose would give up, as far as the periods are given.
    pub(crate) fn patience(&self) -> Duration {
        const MAX: Duration = Duration::from_secs(600);
        let retries = self.interval.unwrap_or_default().saturating_mul(self.retries.unwrap_or(3));
        retries.saturating_add(self.start_period.unwrap_or_default()).min(MAX)
    }

    /// The command of the check, if there is one.
    pub(crate) fn command(&self) -> Option<Vec<String>> {
        match self.test.as_ref()?.split_first()? {
            (kind, argv) if kind == "CMD" => Some(argv.to_vec()),
            (kind, words) if kind == "CMD-SHELL" => Some([&["/bin/sh".into(), "-c".into()], words].concat()),
            _ => None,
        }
    }
}
