//! A target defined by a TOML file: the processes of a node, the probes for readiness and leadership, and a client in
//! any language. This lets a system be tested without writing Rust. Some target files are built in.

mod capabilities;
mod stack;
mod target;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};

pub use self::stack::Stack;
pub use crate::compose::IN_PLACE;
use crate::compose::{ComposeFile, Containers};
use crate::deployment::Deployment;
pub use crate::deployment::version_number;
pub use crate::interface::StartTimeout;
use crate::interface::{Target, TargetOptions};
use crate::procedures::Operator;
use crate::servers::Servers;
pub use crate::spec::shipped::{file_of, is_compose, missing, shipped};
use crate::spec::{Spec, running};

/// A target that a file describes.
pub struct FileTarget {
    servers: Arc<Servers>,
    operator: Operator,
}

/// Builds the target from the built-in file of this name, with these options.
pub(crate) fn make(name: &str, options: &TargetOptions) -> Result<Box<dyn Target>> {
    let text = shipped(name).with_context(|| format!("no target file {name} is built in"))?;
    // Built-in clients need no folder.
    Ok(Box::new(FileTarget::parse(text, PathBuf::from("."))?.with_options(options)?))
}

/// The text of a target file, and the folder against which its paths are resolved.
fn text_and_folder(path: &Path) -> Result<(String, PathBuf)> {
    let text =
        fs::read_to_string(path).with_context(|| format!("reading the target file {}", path.display()))?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    let folder = fs::canonicalize(folder.unwrap_or(Path::new(".")));
    Ok((text, folder.with_context(|| format!("the folder of {}", path.display()))?))
}

impl FileTarget {
    /// Reads the target from a file.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid. The error gives the line and column.
    pub fn read(path: &Path) -> Result<FileTarget> {
        let none = TargetOptions::default();
        let mut servers = FileTarget::read_with(path, &none)?.into_servers()?;
        servers.deployment.choose_procedures(&none, servers.containers.stack.is_some())?;
        Ok(FileTarget::of(servers))
    }

    /// Reads the file and applies the options. A compose file also takes options such as `driver` and [`IN_PLACE`].
    pub fn open(path: &Path, options: &TargetOptions) -> Result<FileTarget> {
        let (own, options) = options.split(|key| ComposeFile::takes(key) && is_compose(path));
        FileTarget::read_with(path, &own)?.with_options(&options)
    }

    fn read_with(path: &Path, of_compose: &TargetOptions) -> Result<FileTarget> {
        if is_compose(path) {
            let file = ComposeFile::read(path, of_compose)?;
            let folder = file.folder().to_owned();
            let read = if of_compose.last(IN_PLACE).is_some() { file.client_only() } else { file.target() };
            let (spec, containers) = read.with_context(|| format!("compose file {}", path.display()))?;
            return FileTarget::new(spec, folder, containers);
        }
        let (text, folder) = text_and_folder(path)?;
        FileTarget::parse(&text, folder).with_context(|| format!("target file {}", path.display()))
    }

    /// Parses the text of a target file. Client programs are started in `folder`.
    pub(crate) fn parse(text: &str, folder: PathBuf) -> Result<FileTarget> {
        FileTarget::new(Spec::parse(text)?, folder, Containers::default())
    }

    /// The file's description of an already running cluster, if it has one.
    pub fn running(&self) -> Option<&running::Spec> {
        self.spec().running.as_ref()
    }

    /// The target for a running application of which squall knows only the addresses.
    pub fn application() -> Result<FileTarget> {
        FileTarget::new(Spec::default(), ".".into(), Containers::default())
    }

    /// Applies these options (`-o KEY=VALUE`) in place of their defaults.
    ///
    /// # Errors
    /// An option or a value that the file does not list.
    pub fn with_options(self, options: &TargetOptions) -> Result<FileTarget> {
        let mut servers = self.into_servers()?;
        let others = servers.deployment.choose_procedures(options, servers.containers.stack.is_some())?;
        servers.deployment.choose(&others, servers.containers.login())?;
        Ok(FileTarget::of(servers))
    }

    fn new(spec: Spec, folder: PathBuf, containers: Containers) -> Result<FileTarget> {
        Servers::new(Deployment::new(spec, folder)?, containers).map(FileTarget::of)
    }

    fn of(servers: Servers) -> FileTarget {
        let servers = Arc::new(servers);
        FileTarget { operator: Operator::new(servers.clone()), servers }
    }

    fn into_servers(self) -> Result<Servers> {
        drop(self.operator);
        Arc::into_inner(self.servers).context("apply the options before the target's test is taken")
    }

    fn deployment(&self) -> &Deployment {
        &self.servers.deployment
    }

    fn spec(&self) -> &Spec {
        &self.deployment().spec
    }
}
