//! The settings of a compose file's service that a target file does not have.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use squall_node::containers::ProcessSettings;

#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    /// The name in the compose file.
    pub(super) name: String,
    pub(super) replicas: usize,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) command: Option<Vec<String>>,
    pub(super) working_dir: Option<String>,
    pub(super) post_start: Vec<Hook>,
    /// The names or numbers of the supplementary groups.
    pub(super) groups: Vec<String>,
    pub(super) settings: ProcessSettings,
    pub(super) mounts: Vec<Mount>,
    /// The services whose volumes this one mounts too, and whether it may only read them.
    pub(super) volumes_from: Vec<(String, bool)>,
    pub(super) is_read_only: bool,
    pub(super) network: Network,
    pub(super) depends_on: Vec<Dependency>,
    pub(super) health: Health,
    pub(super) restart: Restart,
    /// Whether the stack is up only once the service has exited with 0.
    pub(super) must_finish: bool,
}

/// A command that runs beside the service after each start.
#[derive(Clone, Debug)]
pub(super) struct Hook {
    pub(super) argv: Vec<String>,
    pub(super) env: BTreeMap<String, String>,
    pub(super) workdir: Option<PathBuf>,
}

#[derive(Clone, Debug)]
pub(super) struct Mount {
    pub(super) target: PathBuf,
    pub(super) source: Source,
    pub(super) is_read_only: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Source {
    /// A volume without a name.
    Anonymous,
    /// A named volume, or a folder in one. With `is_filled`, it begins with the image's content.
    Named {
        path: PathBuf,
        is_filled: bool,
    },
    /// A file or folder of this machine.
    Bind(PathBuf),
    Tmpfs {
        mode: u32,
    },
    /// A secret or a config that the compose file gives as text.
    Text {
        text: String,
        mode: u32,
    },
}

/// How a service is connected and named.
#[derive(Clone, Debug, Default)]
pub(super) struct Network {
    /// The service on whose node this one runs (`network_mode: service:NAME`).
    pub(super) host: Option<String>,
    /// The networks, in the order in which they are searched for a name.
    pub(super) attachments: Vec<Attachment>,
    pub(super) hostname: Option<String>,
    pub(super) domain: Option<String>,
    pub(super) container_name: Option<String>,
    /// Further names of other services: the service and the name.
    pub(super) links: Vec<(String, String)>,
    /// Names with their addresses, for `/etc/hosts`.
    pub(super) extra_hosts: Vec<(String, String)>,
    /// Further lines of `/etc/resolv.conf`.
    pub(super) resolver_lines: String,
    /// The ports that the service publishes or exposes.
    pub(super) ports: Vec<u16>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Attachment {
    /// The network's key in the compose file.
    pub(super) network: String,
    pub(super) aliases: Vec<String>,
    pub(super) address: Option<Ipv4Addr>,
}

#[derive(Clone, Debug)]
pub(super) struct Dependency {
    pub(super) service: String,
    pub(super) condition: Condition,
    pub(super) is_required: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Started,
    Healthy,
    Completed,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    /// Replaces the image's health check.
    pub(super) test: Option<Vec<String>>,
    pub(super) timeout: Option<Duration>,
    /// When Compose would run the check first.
    pub(super) interval: Option<Duration>,
    /// When Compose would give up.
    pub(super) patience: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Restart {
    #[default]
    Never,
    /// After a failure, at most this often.
    OnFailure(u32),
    Always,
}
