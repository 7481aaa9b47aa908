//! The public capabilities of a target file, which its servers and its operator implement.

#![deny(clippy::missing_trait_methods)]

use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use squall_workloads::Node;

use super::FileTarget;
use crate::cluster::{Cluster, NodeHandle};
use crate::interface::{Flags, Maintenance, MaintenanceJob, Primaries, Settling, Transfer};

#[async_trait]
impl Primaries for FileTarget {
    async fn primaries(&self, cluster: &Cluster) -> Vec<String> {
        self.servers.primaries(cluster).await
    }
}

#[async_trait]
impl Settling for FileTarget {
    async fn settled(&self, cluster: &Cluster) -> Result<()> {
        self.servers.settled(cluster).await
    }

    fn quiet(&self) -> Duration {
        self.servers.quiet()
    }
}

impl Maintenance for FileTarget {
    fn operations(&self) -> Vec<String> {
        self.operator.operations()
    }

    fn default_nodes(&self, operation: &str) -> Option<&str> {
        self.operator.default_nodes(operation)
    }

    fn run(&self, operation: &str, node: &Node) -> MaintenanceJob {
        self.operator.run(operation, node)
    }
}

#[async_trait]
impl Flags for FileTarget {
    fn choices(&self) -> &[&[&str]] {
        self.operator.choices()
    }

    async fn start_with(&self, cluster: &Cluster, node: &NodeHandle, flags: &[String]) -> Result<()> {
        self.operator.start_with(cluster, node, flags).await
    }

    fn check(&self, flag: &str) -> Result<()> {
        self.operator.check(flag)
    }

    fn applies_to(&self, node: &NodeHandle) -> bool {
        self.operator.applies_to(node)
    }

    fn reloads(&self, flags: &[String]) -> bool {
        self.operator.reloads(flags)
    }

    async fn reload(&self, node: &NodeHandle) -> Result<()> {
        self.operator.reload(node).await
    }
}

#[async_trait]
impl Transfer for FileTarget {
    async fn transfer(&self, from: &NodeHandle, to: &NodeHandle) -> Result<()> {
        self.operator.transfer(from, to).await
    }

    fn names_successor(&self) -> bool {
        self.operator.names_successor()
    }
}
