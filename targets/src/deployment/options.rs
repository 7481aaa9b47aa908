//! The options of a target file: those of the run, and those of each node by now.

use anyhow::{Context as _, Result, ensure};
use squall_workloads::Node;

use super::Deployment;
use super::installation::with_absolute_folders;
use crate::clients::login;
use crate::clients::login::Login;
use crate::cluster::NodeHandle;
use crate::interface::{Change, TargetOptions};
use crate::spec::Choice;
use crate::spec::procedures::{Flag, MEMBERS, VERSIONS};
use crate::step::places::Places;

impl Deployment {
    /// Applies the options in place of their defaults. `of_server` is the login that the settings of a stack create.
    pub(crate) fn choose(&mut self, options: &TargetOptions, of_server: Option<Login>) -> Result<()> {
        let mut options = options.clone();
        if let Some(client) = self.spec.client.as_ref().filter(|client| client.driver.is_some()) {
            let own: Vec<&str> = self.spec.options.keys().map(String::as_str).collect();
            let (of_login, others) = login::split(&options, &own)?;
            let login = client.login.clone().unwrap_or_default().login(&self.folder, &of_login)?;
            self.secrets.extend(login.password.clone());
            self.login = login.or(of_server);
            options = others;
        }
        self.chosen = with_absolute_folders(self.spec.chosen(&options)?)?;
        self.chosen = self.options_in(0);
        Ok(())
    }

    /// Applies the options that every file has for upgrades and members, and returns the others.
    pub(crate) fn choose_procedures(
        &mut self,
        options: &TargetOptions,
        is_stack: bool,
    ) -> Result<TargetOptions> {
        let (own, others) =
            options.split(|key| [VERSIONS, MEMBERS].contains(&key) && !self.spec.options.contains_key(key));
        self.choose_versions(own.last(VERSIONS))?;
        if let Some(text) = own.last(MEMBERS) {
            ensure!(
                self.spec.members.supports(Change::Leave),
                "--members needs a target whose table [members] says how nodes join"
            );
            let first = text.parse().ok().filter(|&first| first > 0);
            let first = first.with_context(|| format!("--members is a number of nodes, not {text:?}"))?;
            self.spec.members.first = Some(first);
            // Nodes that are all alike may be added to the number with which the system starts.
            if !is_stack && self.spec.layout().is_none() && self.spec.spared_nodes.is_empty() {
                let fixed = self.spec.nodes.take().unwrap_or(first);
                ensure!(fixed == first, "this target starts with --members {fixed}, not {first}");
            }
        }
        Ok(others)
    }

    pub(crate) fn is_choice(&self, option: &str) -> bool {
        matches!(self.spec.options.get(option), Some(Choice::OneOf(_)))
    }

    /// The value of each option in a version of the system.
    pub(crate) fn options_in(&self, version: usize) -> Vec<(String, String)> {
        let mut options = self.chosen.clone();
        if let Some((option, value)) = self.option_of_versions().zip(self.spec.upgrade.versions.get(version))
        {
            options.retain(|(name, _)| name != option);
            options.push((option.to_owned(), value.clone()));
        }
        options
    }

    /// The value of each option on a node.
    pub(crate) fn options_on(&self, node: &Node) -> Vec<(String, String)> {
        let mut options = self.options_in(self.version_on(node));
        for flag in self.handle(node).iter().flat_map(NodeHandle::flags) {
            if let Flag::Option(name, value) = Flag::parse(&flag) {
                for option in options.iter_mut().filter(|option| option.0 == name) {
                    option.1 = value.to_owned();
                }
            }
        }
        options
    }

    /// Changes the files of a node in which an option has another value by now.
    pub(crate) async fn update_files(&self, node: &NodeHandle) -> Result<()> {
        let (life, options) = (self.life(&node.node), self.options_on(&node.node));
        if !life.is_new && life.options != options {
            let (earlier, places) = (Places::plain(&life.options), self.places(&node.node));
            for (name, text) in self.spec.files_of(life.is_first) {
                let (old, new) = (places.fill(&earlier.fill(&text)), places.fill(&text));
                if old != new {
                    node.edit_file(&places.fill(&name), old, new).await?;
                }
            }
        }
        self.change_life(&node.node, |life| life.options = options);
        Ok(())
    }
}
