//! A stack that `squall up` holds.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Child;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::builder::Images;
use crate::squall::{Folder, SQUALL, Said, ended, said, until};

/// The stack is stopped on drop.
pub(super) struct Up<'a> {
    images: &'a Images,
    squall: Option<Child>,
    /// Holds squall's output and the logs, so that the folder of the compose file gets no new files.
    results: Folder,
    /// The folder of the cluster.
    cluster: PathBuf,
}

impl<'a> Up<'a> {
    /// Starts `compose.yaml`, and waits until it is up.
    pub(super) fn start(images: &'a Images) -> Up<'a> {
        let results = Folder::new();
        let output = results.path().join("output");
        let mut squall = images.with_cache(images.folder.command(SQUALL), "up -t compose.yaml --results");
        squall.arg(results.path()).stdout(File::create(&output).unwrap());
        let mut squall = squall.spawn().unwrap();
        let cluster = until("the stack", || {
            let output = fs::read_to_string(&output).unwrap();
            let cluster = output.lines().find_map(|line| line.strip_prefix("folder "));
            let cluster = cluster.map(|it| PathBuf::from(it.trim()));
            (cluster.is_some() || squall.try_wait().unwrap().is_some()).then_some(cluster)
        });
        let Some(cluster) = cluster else { panic!("it has ended: {:#?}", said(squall)) };
        Up { images, squall: Some(squall), results, cluster }
    }

    /// Runs a command such as `exec` or `fault` on this stack. `args` ends with the single argument `last`.
    pub(super) fn squall(&self, args: &str, last: &str) -> Said {
        let mut squall = self.images.with_cache(self.images.folder.command(SQUALL), args);
        ended(squall.arg(last).env("SQUALL_RESULTS", self.results.path()))
    }

    /// The logs of all services.
    pub(super) fn logs(&self) -> String {
        self.images.shell(&format!("find '{}/nodes' -name '*.log' -exec cat {{}} +", self.cluster.display()))
    }
}

impl Drop for Up<'_> {
    fn drop(&mut self) {
        let Some(squall) = self.squall.take() else { return };
        let _ = kill(Pid::from_raw(squall.id() as i32), Signal::SIGINT);
        println!("{}{:#?}", self.logs(), said(squall));
    }
}
