//! Procedures: lists of operations that run in order, and continue where they have failed.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use squall_history::parallel::Locked;

use super::Operator;
use super::outcomes::Role;
use crate::cluster::{Cluster, DATA_DIR, NodeHandle};
use crate::interface::Primaries as _;
use crate::spec::procedures::{Operation, Place, Steps};

/// The placeholder for the file of a backup, and that file's name in a node's data directory.
const BACKUP: &str = "backup.file";
const BACKUP_ON_NODE: &str = ".backup";

/// How far a procedure has come.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    /// The number of steps that have succeeded.
    done: usize,
    /// Once the next step has been tried, whether the procedure's goal showed before that.
    had_goal: Option<bool>,
}

/// One use of a procedure.
pub(super) struct Procedure<'a> {
    /// Its key in the file.
    pub(super) name: &'static str,
    pub(super) steps: &'a Steps,
    pub(super) services: &'a [String],
    /// The node that it is about.
    pub(super) subject: &'a NodeHandle,
    /// Where a step runs that does not say so.
    pub(super) usual: Place,
    /// The nodes that steps other than those of the subject may ask.
    pub(super) among: Cluster,
    /// Whether `{cluster}` lists the subject.
    pub(super) lists_subject: bool,
    /// The value of `{member.key}`.
    pub(super) key: Option<String>,
    /// The file of a backup on this machine, and whether the steps write it.
    pub(super) backup: Option<(&'a Path, bool)>,
}

impl Procedure<'_> {
    fn progress_key(&self) -> (&'static str, String) {
        (self.name, self.subject.name().to_owned())
    }

    /// The name of a step in messages.
    fn label(&self, at: usize) -> (Role, String) {
        let number = if self.steps.0.len() > 1 { format!(" (number {})", at + 1) } else { String::new() };
        (Role::Step, format!("{}{number}", self.name))
    }
}

impl Operator {
    /// A procedure about a member, whose steps run there unless they name another place.
    pub(super) fn procedure<'a>(
        &self,
        name: &'static str,
        steps: &'a Steps,
        services: &'a [String],
        subject: &'a NodeHandle,
    ) -> Procedure<'a> {
        let (usual, among) = (Place::Subject, self.deployment().members_among(services));
        Procedure {
            name,
            steps,
            services,
            subject,
            usual,
            among,
            lists_subject: true,
            key: None,
            backup: None,
        }
    }

    /// Runs the steps that have not succeeded yet.
    pub(super) async fn perform(&self, procedure: &Procedure<'_>) -> Result<()> {
        while !self.advance(procedure, false).await? {}
        Ok(())
    }

    /// Runs the next step, and returns whether none was left. A step that has failed may have taken effect all the
    /// same: it counts as done if the procedure `has_goal` now, and did not before the step was first tried.
    pub(super) async fn advance(&self, procedure: &Procedure<'_>, has_goal: bool) -> Result<bool> {
        let (key, all) = (procedure.progress_key(), &self.progress);
        let Progress { done, had_goal } = all.locked().remove(&key).unwrap_or_default();
        let Some((place, step)) = procedure.steps.0.get(done) else { return Ok(true) };
        all.locked().insert(key.clone(), Progress { done, had_goal: had_goal.or(Some(has_goal)) });
        let (label, outcomes) = (procedure.label(done), &self.outcomes);
        if has_goal && had_goal == Some(false) {
            outcomes.succeeded(&label);
        } else {
            let number = {
                let mut steps = self.steps.locked();
                *steps += 1;
                *steps
            };
            let nodes = self.nodes_of(procedure, *place, number).await?;
            let on_each = async {
                for node in &nodes {
                    self.step(procedure, step, node, number)
                        .await
                        .with_context(|| format!("at {}", node.name()))?;
                }
                Ok(())
            };
            outcomes.attempt(label.clone(), on_each).await.context(label.1)?;
        }
        all.locked().insert(key, Progress { done: done + 1, had_goal: None });
        Ok(false)
    }

    /// Makes the next use of a procedure begin with its first step.
    pub(super) fn abandon(&self, procedure: &Procedure<'_>) {
        self.progress.locked().remove(&procedure.progress_key());
    }

    /// The nodes on which the step with this number runs.
    async fn nodes_of(
        &self,
        procedure: &Procedure<'_>,
        place: Place,
        number: usize,
    ) -> Result<Vec<NodeHandle>> {
        let running = procedure.among.only(|node| node.held_down_by().is_empty());
        Ok(match if place == Place::Usual { procedure.usual } else { place } {
            Place::Subject | Place::Usual => vec![procedure.subject.clone()],
            Place::All => procedure.among.nodes.clone(),
            Place::Leader => {
                let leaders = self.servers.primaries(&running).await;
                let [leader] = &leaders[..] else { bail!("{}: no single node leads", procedure.name) };
                running.only(|node| node.name() == leader).nodes
            }
            Place::One => {
                ensure!(!running.nodes.is_empty(), "{}: no other member is running", procedure.name);
                vec![running.nodes[number % running.nodes.len()].clone()]
            }
        })
    }

    async fn step(
        &self,
        procedure: &Procedure<'_>,
        operation: &Operation,
        node: &NodeHandle,
        number: usize,
    ) -> Result<()> {
        let (all, subject) = (self.deployment().nodes.locked().clone(), &procedure.subject.node);
        let mut members = self.deployment().members_for(subject, &all);
        members.retain(|member| procedure.lists_subject || member != subject);
        let mut places =
            self.deployment().places_among(&node.node, &members).with_node("member.", subject, &all);
        places = places.with("step.number", number.to_string());
        if operation.step.mentions("{member.key}") {
            let key = procedure.key.clone().context("the list of members has no `key` for this node")?;
            places = places.with("member.key", key);
        }
        let backup = procedure.backup.filter(|_| operation.step.mentions(&format!("{{{BACKUP}}}")));
        let Some((file, is_written)) = backup else {
            return self.job(operation, &node.node, places, procedure.services).await.map(drop);
        };
        let Some((beside, _)) =
            self.servers.process_beside(&operation.step, &node.node, procedure.services)?
        else {
            let places = places.with(BACKUP, file.display().to_string());
            return self.job(operation, &node.node, places, procedure.services).await.map(drop);
        };
        if !is_written {
            beside.put_file(BACKUP_ON_NODE, &std::fs::read(file)?).await?;
        }
        let places = places.with(BACKUP, format!("{DATA_DIR}/{BACKUP_ON_NODE}"));
        self.job(operation, &node.node, places, procedure.services).await?;
        if is_written {
            std::fs::write(file, beside.take_file(BACKUP_ON_NODE).await?)?;
        }
        Ok(())
    }
}
