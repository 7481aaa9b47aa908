//! Runs the steps of the faults that a target file describes.

use anyhow::{Context as _, Result};
use async_trait::async_trait;
use squall_workloads::Node;

use super::Operator;
use crate::interface::CustomFaults;
use crate::spec::procedures::CustomFault;

impl Operator {
    fn custom(&self, name: &str) -> Result<&CustomFault> {
        self.spec().custom.get(name).with_context(|| format!("there is no custom fault {name}"))
    }
}

#[async_trait]
impl CustomFaults for Operator {
    fn names(&self) -> Vec<String> {
        self.spec().custom.keys().cloned().collect()
    }

    fn nodes_of(&self, name: &str) -> Option<&str> {
        self.spec().custom.get(name)?.nodes.as_deref()
    }

    async fn inject(&self, name: &str, node: &Node) -> Result<()> {
        self.job(&self.custom(name)?.inject, node, self.deployment().places(node), &[]).await.map(drop)
    }

    async fn undo(&self, name: &str, node: &Node) -> Result<()> {
        self.job(&self.custom(name)?.undo, node, self.deployment().places(node), &[]).await.map(drop)
    }
}
