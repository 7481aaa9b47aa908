//! The system's versions, as folders, images or values of an option.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use squall_history::parallel::Locked as _;
use squall_workloads::Node;

use super::Deployment;
use super::installation::{PROGRAMS, version_number};
use crate::cluster::{Cluster, Unavailable};
use crate::interface::StartTimeout;
use crate::spec::procedures::UpgradeSpec;
use crate::spec::process::Process;

/// The name of an image without its tag and digest.
fn repository(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or(image);
    image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name)
}

impl Deployment {
    /// The option that takes the versions; `None` if they are images.
    pub(crate) fn option_of_versions(&self) -> Option<&str> {
        self.spec.upgrade.option.as_deref().or((!self.spec.has_images()).then_some(PROGRAMS))
    }

    /// Decides on the versions: those `given` by a flag, or else those of the file.
    pub(crate) fn choose_versions(&mut self, given: Option<&str>) -> Result<()> {
        let folder = &self.folder;
        let of_file = self
            .spec
            .upgrade
            .versions
            .iter()
            .map(|version| version.replace("{folder}", &folder.to_string_lossy()));
        let mut versions = given
            .map_or_else(|| of_file.collect(), |list| list.split(',').map(Into::into).collect::<Vec<_>>());
        if versions.is_empty() {
            return Ok(());
        }
        ensure!(
            versions.len() > 1 && versions.iter().all(|version: &String| !version.is_empty()),
            "an upgrade needs two or more versions, the oldest first, such as --versions old/bin,new/bin"
        );
        match self.option_of_versions() {
            Some(PROGRAMS) => {
                for version in &mut versions {
                    let path = if given.is_some() { PathBuf::from(&version) } else { folder.join(&version) };
                    *version = std::path::absolute(path)?.display().to_string();
                }
                let lacks = |process: &&mut Process| !process.path.contains("{programs}");
                for process in self.spec.process.iter_mut().filter(lacks) {
                    process.path.insert_str(0, "{programs}:");
                }
            }
            None if self.spec.upgrade.services.is_empty() => {
                self.spec.upgrade.services = self.services_with(&versions)?
            }
            _ => {}
        }
        self.spec.upgrade.versions = versions;
        Ok(())
    }

    /// The services that these images are versions of.
    fn services_with(&self, images: &[String]) -> Result<Vec<String>> {
        let is_exposed = |process: &&Process| {
            !process.spared && !process.on.iter().any(|id| self.spec.spared_nodes.contains(id))
        };
        let all = self.spec.process.iter().filter(is_exposed);
        let all: Vec<_> = all
            .filter_map(|process| Some((process.given_name(), repository(process.image.as_ref()?))))
            .collect();
        let is_only = BTreeSet::from_iter(all.iter().map(|(_, image)| image)).len() == 1;
        let fits = |image: &str| is_only || images.iter().any(|version| repository(version) == image);
        let found: Vec<_> =
            all.iter().filter(|(_, image)| fits(image)).map(|(name, _)| (*name).to_owned()).collect();
        ensure!(
            !found.is_empty(),
            "no service has an image like {}: list some in upgrade.services",
            images[0]
        );
        Ok(found)
    }

    /// The version that a node runs, as a position in the list.
    pub(crate) fn version_on(&self, node: &Node) -> usize {
        self.handle(node).map_or(0, |handle| handle.version())
    }

    /// The image that replaces that of a process in this version, if one does.
    pub(crate) fn image_in(&self, process: &Process, version: usize) -> Option<&String> {
        let UpgradeSpec { versions, services, .. } = &self.spec.upgrade;
        let applies =
            self.option_of_versions().is_none() && services.iter().any(|name| name == process.given_name());
        versions.get(version).filter(|_| applies)
    }

    /// Checks that each version can be run, so that a missing one is not mistaken for a failed upgrade. Notes the names
    /// that they give themselves.
    pub(crate) async fn check_versions(&self, cluster: &Cluster) -> Result<()> {
        let versions = &self.spec.upgrade.versions;
        let exists = |version: &String| self.folder.join(version).exists();
        let mut labels: Vec<String> = Vec::new();
        for (at, version) in versions.iter().enumerate().filter(|_| self.option_of_versions().is_some()) {
            let label = async {
                let is_path = self.spec.upgrade.option.is_some() && exists(&versions[0]);
                ensure!(!is_path || exists(version), "there is no such file or folder");
                self.server_version(cluster, at).await
            };
            let label =
                label.await.with_context(|| StartTimeout(format!("the version {version} cannot be run")))?;
            // Two builds may report the same number.
            labels.extend(
                label.map(
                    |label| if labels.contains(&label) { format!("{label} #{}", at + 1) } else { label },
                ),
            );
        }
        let majors = labels.iter().filter_map(|label| version_number(label)?.split('.').next());
        if self.spec.upgrade.same_major && BTreeSet::from_iter(majors).len() > 1 {
            let what = format!("a restart cannot upgrade this system from {}", labels.join(" to "));
            return Err(Unavailable::new(what, "give releases of one major version").into());
        }
        if labels.len() == versions.len() {
            *self.labels.locked() = labels;
        }
        Ok(())
    }

    /// The names of the versions, the oldest first.
    pub(crate) fn labels(&self) -> Vec<String> {
        let labels = self.labels.locked().clone();
        if labels.is_empty() { self.spec.upgrade.versions.clone() } else { labels }
    }
}
