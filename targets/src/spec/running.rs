//! The description of an already running cluster in a target file.

use anyhow::{Result, ensure};
use serde::Deserialize;

use crate::agent::Service;
use crate::misspelt::with_nearest;

/// The table `[running]` of a target file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Spec {
    /// The client address of each node, as `host:port`.
    pub clients: Vec<String>,
    /// The ssh address of each node, or its name for `via`, in the order of `clients`.
    pub nodes: Vec<String>,
    /// A command that reaches a node instead of ssh: `docker exec -i {node}`, `kubectl exec -i {node} --` or
    /// `systemd-run -M {node} --pipe --wait -q`. It must pass on the exit code, which `machinectl shell` does not.
    pub via: Option<String>,
    /// The Kubernetes namespace in which Chaos Mesh injects network faults. `nodes` then lists the pods.
    #[serde(rename = "chaos-mesh")]
    pub chaos_mesh: Option<String>,
    /// The faults that may be injected. Without this key and without `--allow`, there are none. `--allow` can only
    /// narrow the list, so `allow = []` forbids all.
    pub allow: Option<Vec<String>>,
    /// If `true`, `clients` are the addresses of proxies in front of the nodes.
    pub proxy: bool,
    /// The system's systemd service. systemd starts and stops it; kills, pauses and clock faults act on its processes.
    service: Option<String>,
    /// The system's Docker or Podman container, used like `service`. Containers on this machine need no `nodes`:
    /// `"etcd-{id}"` means `etcd-1`, `etcd-2` and so on.
    container: Option<String>,
    /// A command that prints the system's pids.
    pids: Option<String>,
    /// A command that starts the system.
    start: Option<String>,
    /// A command that stops the system so that it stays down.
    stop: Option<String>,
}

impl Spec {
    /// A cluster with these client addresses and no other settings.
    pub fn at(clients: Vec<String>) -> Spec {
        Spec { clients, ..Spec::default() }
    }

    /// A cluster of these containers on this machine, with these client addresses.
    pub(crate) fn of_containers(clients: Vec<String>, nodes: Vec<String>) -> Spec {
        Spec { nodes, container: Some("{node}".to_owned()), ..Spec::at(clients) }
    }

    /// The container name for the node with number `id` and name `node`. `None` if the file has its own start or stop
    /// command.
    pub fn managed_container(&self, id: usize, node: &str) -> Option<String> {
        let name = self.container.as_ref().filter(|_| self.start.is_none() && self.stop.is_none())?;
        Some(name.replace("{id}", &id.to_string()).replace("{node}", node))
    }

    /// Parses the `[running]` table of a target file, if it has one. The flag says whether the file has other content.
    ///
    /// # Errors
    /// If the text is not valid TOML, or the table is invalid.
    pub fn read(text: &str) -> Result<Option<(Spec, bool)>> {
        let mut tables: toml::Table = text.parse()?;
        let Some(running) = tables.remove("running") else { return Ok(None) };
        let spec: Spec = running.try_into().map_err(|error| with_nearest(&error))?;
        spec.checked()?;
        Ok(Some((spec, !tables.is_empty())))
    }

    /// Validates the table.
    ///
    /// # Errors
    /// The first problem found.
    pub(crate) fn checked(&self) -> Result<()> {
        ensure!(
            !self.clients.is_empty(),
            "running.clients is missing: where nodes answer, such as [\"10.0.0.1:2379\"]"
        );
        ensure!(
            self.nodes.is_empty() || self.nodes.len() == self.clients.len(),
            "running.nodes and running.clients must have one entry for each node"
        );
        ensure!(
            self.chaos_mesh.is_none() || !self.nodes.is_empty(),
            "running.chaos-mesh needs the names of the pods: nodes = [\"db-0\", \"db-1\"]"
        );
        let ways = [&self.service, &self.container, &self.pids];
        ensure!(
            ways.iter().filter(|way| way.is_some()).count() <= 1,
            "[running] takes only one of service, container and pids"
        );
        for name in [&self.service, &self.container, &self.chaos_mesh].into_iter().flatten() {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.@:{}".contains(c);
            ensure!(
                !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain),
                "{name:?} is not a valid name"
            );
        }
        Ok(())
    }

    /// The names of the containers, if they are on this machine. `count` is the number of nodes.
    pub fn containers_here(&self, count: usize) -> Option<Vec<String>> {
        let name = self.container.as_ref().filter(|_| self.via.is_none())?;
        match self.nodes.as_slice() {
            [] => Some((1..=count).map(|id| name.replace("{id}", &id.to_string())).collect()),
            nodes => name.contains("{node}").then(|| nodes.to_vec()),
        }
    }

    /// The commands that control the system's processes, with `{node}` and `{id}` not yet replaced.
    pub fn service(&self) -> Service {
        let given = |given: &Option<String>, usual: String| given.clone().unwrap_or(usual);
        let (pids, address, start, stop) = match (&self.service, &self.container) {
            (Some(unit), _) => (
                format!("systemctl show -p MainPID --value {unit}"),
                String::new(),
                format!("systemctl reset-failed {unit}; systemctl start {unit}"),
                format!("systemctl stop {unit}"),
            ),
            (_, Some(name)) => {
                let by_either =
                    |command: String| format!("docker {command} 2> /dev/null || podman {command}");
                (
                    by_either(format!("inspect -f '{{{{.State.Pid}}}}' {name}")),
                    by_either(format!(
                        "inspect -f '{{{{range .NetworkSettings.Networks}}}}{{{{.IPAddress}}}} {{{{end}}}}' {name}"
                    )),
                    by_either(format!("start {name}")),
                    by_either(format!("stop {name}")),
                )
            }
            _ => Default::default(),
        };
        Service {
            pids: given(&self.pids, pids),
            address,
            start: given(&self.start, start),
            stop: given(&self.stop, stop),
            ..Service::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(text: &str) -> Result<Spec> {
        let spec: Spec = toml::from_str(&format!("clients = [\"a:1\", \"b:1\"]\n{text}"))?;
        spec.checked().map(|()| spec)
    }

    #[test]
    fn services_are_managed_by_their_own_managers() {
        let unit = spec("service = \"etcd@{id}.service\"").unwrap().service();
        assert_eq!(unit.stop, "systemctl stop etcd@{id}.service");
        let container = spec("container = \"etcd\"\nstart = \"up\"").unwrap().service();
        assert!(container.pids.ends_with("inspect -f '{{.State.Pid}}' etcd"), "{container:?}");
        assert_eq!(container.start, "up");
    }

    #[test]
    fn mistakes_are_reported() {
        let error = |text: &str| spec(text).unwrap_err().to_string();
        assert!(error("service = \"a; reboot\"").contains("is not a valid name"));
        assert!(error("service = \"a\"\npids = \"b\"").contains("only one of"));
        assert!(error("chaos-mesh = \"db\"").contains("names of the pods"));
        assert!(error("nodes = [\"a\"]").contains("one entry for each node"));
        assert!(error("client = 1").contains("unknown field"));
        assert!(Spec::default().checked().unwrap_err().to_string().contains("running.clients is missing"));
    }
}
