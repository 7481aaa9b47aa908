//! Queries this machine's container engine, Docker or Podman, through its command line.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::Value;

/// A container engine, identified by the name of its command.
#[derive(Clone, Copy, Debug)]
pub struct Engine(pub(super) &'static str);

const ENGINES: [Engine; 2] = [Engine("docker"), Engine("podman")];

/// A running container of a compose project.
#[derive(Clone, Debug)]
pub struct Replica {
    pub name: String,
    pub service: String,
    /// The container's number within its service.
    pub number: u32,
    /// The container's addresses: IPv4 first, then ordered by network name.
    pub ips: Vec<IpAddr>,
}

impl Engine {
    /// Tries the command with each engine. Returns the first engine that succeeds and prints
    /// something, with its output.
    pub(super) fn answering(arguments: &[&str]) -> Result<(Engine, String)> {
        let mut first_error = None;
        for engine in ENGINES {
            match engine.run(arguments) {
                Ok(output) if !output.trim().is_empty() => return Ok((engine, output)),
                Ok(_) => first_error = first_error.or(Some(anyhow!("{} found nothing", engine.0))),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.expect("there are engines"))
    }

    /// The first engine that is installed and running.
    pub(super) fn running() -> Result<Engine> {
        Ok(Engine::answering(&["version"])?.0)
    }

    /// The first engine whose store has this image, and the image's id there.
    pub(super) fn storing(image: &str) -> Result<(Engine, String)> {
        let (engine, id) = Engine::answering(&["image", "inspect", "--format", "{{.Id}}", "--", image])?;
        Ok((engine, id.trim().trim_start_matches("sha256:").to_owned()))
    }

    pub(super) fn run(self, arguments: &[&str]) -> Result<String> {
        let output = Command::new(self.0).args(arguments).stdin(Stdio::null()).output();
        let output = output.with_context(|| format!("{} cannot be started", self.0))?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
        Ok(String::from_utf8_lossy(&output.stdout).into())
    }

    /// The running containers of a compose project, without those of `docker compose run`.
    pub fn project(name: &str) -> Result<Vec<Replica>> {
        let filter = format!("label=com.docker.compose.project={name}");
        let (engine, ids) = Engine::answering(&["ps", "--quiet", "--filter", &filter])?;
        let replica = |container: &Value| {
            let label = |key| container["Config"]["Labels"][format!("com.docker.compose.{key}")].as_str();
            (label("oneoff") != Some("True")).then_some(Replica {
                name: container["Name"].as_str()?.trim_start_matches('/').to_owned(),
                service: label("service")?.to_owned(),
                number: label("container-number").and_then(|it| it.parse().ok()).unwrap_or(1),
                ips: ips(container),
            })
        };
        let containers = engine.inspect(&Vec::from_iter(ids.split_whitespace()))?;
        Ok(containers.iter().filter_map(replica).collect())
    }

    /// The current addresses of a container. A container that is down or uses the host network has none.
    pub fn addresses(self, container: &str) -> Result<Vec<IpAddr>> {
        Ok(self.inspect(&[container])?.first().map(ips).unwrap_or_default())
    }

    /// The engine that has this container.
    pub fn of(container: &str) -> Result<Engine> {
        Ok(Engine::answering(&["container", "inspect", "--format", "{{.Id}}", "--", container])?.0)
    }

    fn inspect(self, containers: &[&str]) -> Result<Vec<Value>> {
        let output = self.run(&[&["container", "inspect", "--"], containers].concat())?;
        serde_json::from_str(&output).with_context(|| format!("reading the output of {} inspect", self.0))
    }
}

fn ips(container: &Value) -> Vec<IpAddr> {
    let networks = container["NetworkSettings"]["Networks"].as_object();
    let networks = BTreeMap::from_iter(networks.into_iter().flatten());
    let of_version = |key| networks.values().filter_map(move |network| network[key].as_str()?.parse().ok());
    ["IPAddress", "GlobalIPv6Address"].into_iter().flat_map(of_version).collect()
}
