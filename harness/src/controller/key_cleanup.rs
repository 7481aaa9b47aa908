//! Removes a run's keys from a cluster that outlives the run. Before the first key is written, a file in the run's
//! folder records where the keys are. The file is deleted together with the keys: at the end of the run, or by `squall
//! heal` if squall was killed.

use std::fs::{self, File, TryLockError};
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use squall_results::{Run, Store};
use squall_targets::Target;
use squall_targets::systems::file::file_of;
use squall_targets::systems::running::Containers;
use squall_targets::target::{Endpoint, RunContext};
use squall_workloads::{Client, Node};
use tokio::time::timeout;

/// The name of the file that records where the keys are.
const FILE: &str = "keys.toml";

/// How long a node may take to remove the keys of a run.
const CLEAN_UP_MAX: Duration = Duration::from_secs(30);

/// Where the keys of a run are, and which client can remove them.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct OwnKeys {
    /// The name of the target, or the path of its file.
    pub(crate) target: String,
    /// The target's options.
    pub(crate) options: Vec<String>,
    /// The op set of the run.
    pub(crate) op_set: String,
    /// The addresses at which the nodes serve clients.
    pub(crate) clients: Vec<SocketAddr>,
    /// The host names of the nodes, as the user wrote them.
    pub(crate) hosts: Vec<String>,
    /// The nodes' containers, for a compose stack. Their addresses may have changed since the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) containers: Vec<String>,
}

/// A run's `keys.toml`, locked while this process is alive.
#[derive(Debug)]
pub(crate) struct KeysFile {
    path: PathBuf,
    _lock: File,
}

impl OwnKeys {
    /// Describes the keys of a run with this target and these options.
    pub(crate) fn new(
        target: &str,
        options: &[String],
        op_set: &str,
        running: (&[SocketAddr], Vec<String>),
    ) -> OwnKeys {
        // Use an absolute path: the keys may be removed from a different working directory.
        let file = file_of(target).and_then(|file| Some(file.canonicalize().ok()?.to_str()?.to_owned()));
        OwnKeys {
            target: file.unwrap_or_else(|| target.to_owned()),
            options: options.to_vec(),
            op_set: op_set.to_owned(),
            clients: running.0.to_vec(),
            hosts: running.1,
            containers: Vec::new(),
        }
    }

    /// Writes `keys.toml` for a run that is about to write its first key.
    ///
    /// # Errors
    /// The file cannot be written. The run must then not start.
    pub(crate) fn write(&self, run: &Run) -> Result<KeysFile> {
        let path = run.dir().join(FILE);
        let lock = self.write_locked(&path).with_context(|| format!("writing {}", path.display()))?;
        Ok(KeysFile { path, _lock: lock })
    }

    fn write_locked(&self, path: &Path) -> std::io::Result<File> {
        let mut file = File::create_new(path)?;
        // Until it is locked the file is empty, and other processes ignore an empty file.
        file.lock()?;
        file.write_all(toml::to_string(self).map_err(std::io::Error::other)?.as_bytes())?;
        file.sync_all()?;
        Ok(file)
    }

    /// The keys that a run left behind, if squall was killed before it could remove them.
    ///
    /// # Errors
    /// The file cannot be parsed.
    pub(crate) fn left_by(run: &Run) -> Result<Option<(OwnKeys, KeysFile)>> {
        let path = run.dir().join(FILE);
        let Ok(lock) = File::open(&path) else { return Ok(None) };
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Ok(None);
        }
        let text = fs::read_to_string(&path).unwrap_or_default();
        if text.is_empty() {
            return Ok(None);
        }
        let keys = toml::from_str(&text).with_context(|| path.display().to_string())?;
        Ok(Some((keys, KeysFile { path, _lock: lock })))
    }

    /// Prints a warning for each run that left keys on one of these nodes.
    pub(crate) fn warn_of_those_left_on(store: &Store, nodes: &[SocketAddr]) {
        for run in OwnKeys::left_on(store, nodes) {
            eprintln!(
                "warning  the run {run} was killed, and its keys are still there: squall heal removes them"
            );
        }
    }

    fn left_on(store: &Store, nodes: &[SocketAddr]) -> Vec<String> {
        let mut ids = Vec::new();
        for run in &store.runs().unwrap_or_default() {
            if let Ok(Some((keys, _))) = OwnKeys::left_by(run)
                && keys.clients.iter().any(|address| nodes.contains(address))
            {
                ids.push(run.id().to_owned());
            }
        }
        ids
    }

    /// Removes the keys of the run named `run`, using a target built from this record. Returns whether the target's
    /// client supports removing keys.
    ///
    /// # Errors
    /// The keys could not be removed.
    pub(crate) async fn remove(&self, target: &dyn Target, run: &str, logs: &Path) -> Result<bool> {
        let mut clients = self.clients.clone();
        for (address, container) in clients.iter_mut().zip(&self.containers) {
            address.set_ip(Containers::first_address(container)?);
        }
        let mut endpoints = Vec::new();
        for (at, address) in clients.into_iter().enumerate() {
            let node = Node::new(format!("n{}", at + 1), address.ip());
            endpoints.push(Endpoint { node, address, host: self.hosts.get(at).cloned().unwrap_or_default() });
        }
        let context = RunContext {
            name: run.to_owned(),
            op_set: self.op_set.clone(),
            logs: Some(logs.to_owned()),
            endpoints,
            ..RunContext::default()
        };
        target.configure(&context)?;
        let client = target.client(&self.op_set)?;
        remove(client.as_ref(), context.endpoints.iter().map(|endpoint| &endpoint.node)).await
    }
}

impl KeysFile {
    /// Deletes the file. Call this once the keys have been removed.
    pub(crate) fn delete(self) {
        if let Err(error) = fs::remove_file(&self.path) {
            eprintln!("warning  {} cannot be removed: {error}", self.path.display());
        }
    }

    /// The path of the file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

/// Removes from these nodes the keys that clients like `client` wrote. Returns whether the client supports removing
/// keys.
///
/// # Errors
/// The removal failed or timed out on some node.
pub(crate) async fn remove(client: &dyn Client, nodes: impl Iterator<Item = &Node>) -> Result<bool> {
    let mut is_clean = false;
    let mut why = None;
    for node in nodes {
        let removing = async {
            let mut client = client.open(node).await?;
            let removed = client.clean_up().await;
            client.close().await;
            removed
        };
        match timeout(CLEAN_UP_MAX, removing).await {
            Ok(Ok(removed)) => is_clean |= removed,
            Ok(Err(error)) => why = Some(error.context(node.name.clone())),
            Err(_) => why = Some(anyhow::anyhow!("{} did not answer", node.name)),
        }
    }
    // Nodes need not share their keys, so success on one node does not make up for an error on another.
    why.map_or(Ok(is_clean), Err)
}

#[cfg(test)]
mod tests {
    use squall_results::RunConfig;
    use squall_workloads::{Completion, Op};

    use super::*;

    #[test]
    fn keys_are_left_by_runs_that_are_over_and_have_not_removed_them() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(folder.path());
        let run = store.create(&RunConfig { target: "redis".into(), ..RunConfig::default() }).unwrap();
        let address: SocketAddr = ([10, 0, 0, 1], 6379).into();
        let keys =
            OwnKeys::new("redis", &["user=me".to_owned()], "set", (&[address], vec!["db1".to_owned()]));
        let left = || OwnKeys::left_on(&store, &[address]);
        assert_eq!(left(), [""; 0]);
        let file = keys.write(&run).unwrap();
        assert_eq!(left(), [""; 0], "the run goes on");
        drop(file);
        assert_eq!(left(), [run.id()]);
        assert_eq!(OwnKeys::left_on(&store, &[([10, 0, 0, 2], 6379).into()]), [""; 0]);
        let (read, file) = OwnKeys::left_by(&run).unwrap().unwrap();
        assert_eq!(read, keys);
        file.delete();
        assert_eq!(left(), [""; 0]);
    }

    /// Cleans every node but `n2`.
    struct Cleaner;

    #[async_trait::async_trait]
    impl Client for Cleaner {
        async fn open(&self, node: &Node) -> Result<Box<dyn Client>> {
            anyhow::ensure!(node.name != "n2", "refused");
            Ok(Box::new(Cleaner))
        }

        async fn invoke(&mut self, _: &Op) -> Result<Completion> {
            Ok(Completion::ok())
        }

        async fn clean_up(&mut self) -> Result<bool> {
            Ok(true)
        }
    }

    /// Regression: the keys on a node that was down were forgotten as soon as another node had been cleaned.
    #[tokio::test]
    async fn a_clean_node_does_not_hide_the_failure_of_another() {
        let nodes = ["n1", "n2", "n3"].map(|name| Node::new(name, [127, 0, 0, 1]));
        assert_eq!(format!("{:#}", remove(&Cleaner, nodes.iter()).await.unwrap_err()), "n2: refused");
    }
}
