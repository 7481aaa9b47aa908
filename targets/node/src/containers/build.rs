//! Builds an image with Docker or Podman.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use squall_base::shell::shell_quoted;

use super::engine::Engine;
use super::image::{self, Image};
use super::sources::fingerprint;
use crate::supervision;
use crate::unavailable::Unavailable;

/// The number of lines that an error shows from the end of a build's output.
const LINES_SHOWN: usize = 20;

/// The variable that has the same value in all runs of one command, such as a hunt.
const VARIABLE: &str = "SQUALL_BUILDS_FOR";

static COMMAND: LazyLock<String> =
    LazyLock::new(|| std::env::var(VARIABLE).unwrap_or_else(|_| format!("{:?}", SystemTime::now())));

/// The record of the latest build of an image.
#[derive(Default, Serialize, Deserialize)]
struct Stamp {
    /// The fingerprint of its sources, and the id of its result, if squall has built it.
    built: Option<(String, String)>,
    /// The command that has last compared the sources.
    command: String,
}

/// One call of `docker build` or `podman build`.
#[derive(Clone, Debug, Default)]
pub struct Build {
    /// The name of the result.
    pub image: String,
    /// The arguments after `build --tag IMAGE`.
    pub arguments: Vec<String>,
    /// The variables that the arguments name. They hold secrets, which must not be on a command line.
    pub env: BTreeMap<String, String>,
    /// The text of the Dockerfile, if the arguments read it from the standard input.
    pub input: Option<String>,
    /// The local files and folders that it reads.
    pub sources: Vec<PathBuf>,
    /// The images of other builds that it reads.
    pub bases: Vec<String>,
    /// Whether the image is built again although its sources are the same.
    pub is_forced: bool,
}

impl Build {
    /// The variable with which the runs of this command share one build, even if the sources change meanwhile.
    pub fn variable_of_children() -> (&'static str, &'static str) {
        (VARIABLE, &COMMAND)
    }

    /// Builds the image if it is missing, its sources have changed, or the build is forced. Waits for any other process
    /// that is building it.
    ///
    /// # Errors
    /// The build fails. An image of that name from elsewhere may lack the present code, so it is not used instead.
    pub fn run(&self) -> Result<()> {
        // The controller of a deterministic run is handed the images that were built before its clock started.
        if supervision::is_active() || image::is_path(&self.image) {
            return Ok(());
        }
        let log_path = image::build_log(&self.image)?;
        // The lock is on a descriptor of its own, which the engine's processes do not inherit.
        let lock = File::options().create(true).append(true).open(&log_path)?;
        lock.lock()?;
        let stamp_path = log_path.with_extension("json");
        let old: Stamp =
            serde_json::from_slice(&fs::read(&stamp_path).unwrap_or_default()).unwrap_or_default();
        if old.command == *COMMAND {
            return Ok(());
        }
        let id = |image: &String| Engine::storing(image).ok().map(|(_, id)| id);
        let settings = (&self.arguments, &self.env, &self.input, Vec::from_iter(self.bases.iter().map(id)));
        let (sources, stored) = (fingerprint(&format!("{settings:?}"), &self.sources), id(&self.image));
        let built = old.built.filter(|(_, result)| Some(result) == stored.as_ref());
        let mut new = Stamp { built, command: COMMAND.clone() };
        if self.is_forced || new.built.as_ref().is_none_or(|(earlier, _)| *earlier != sources) {
            self.build(&log_path)?;
            new.built = id(&self.image).map(|result| (sources, result));
        }
        Ok(fs::write(stamp_path, serde_json::to_vec(&new)?)?)
    }

    fn build(&self, log_path: &Path) -> Result<()> {
        let engine = Engine::running().map_err(|error| self.without_engine(&error))?;
        eprintln!("building {}", self.image);
        if !self.succeeds(engine, log_path)? {
            let output = last_lines(&String::from_utf8_lossy(&fs::read(log_path)?));
            let (engine, log) = (engine.0, log_path.display());
            bail!("`{engine} build` failed for {}; its whole output is in {log}:\n{output}", self.image);
        }
        ensure!(
            Image::is_stored(&self.image),
            "`{} build` did not load {} into its store",
            engine.0,
            self.image
        );
        Ok(())
    }

    fn succeeds(&self, engine: Engine, log: &Path) -> Result<bool> {
        let (log, mut command) = (File::create(log)?, Command::new(engine.0));
        command.args(["build", "--force-rm", "--tag", &self.image]).args(&self.arguments).envs(&self.env);
        let child = command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).spawn();
        let mut child = child.with_context(|| format!("{} cannot be started", engine.0))?;
        if let Some((mut stdin, input)) = child.stdin.take().zip(self.input.as_ref()) {
            // An engine that ends without reading its input reports the reason itself.
            let _ = stdin.write_all(input.as_bytes());
        }
        Ok(child.wait()?.success())
    }

    fn without_engine(&self, error: &anyhow::Error) -> Unavailable {
        let (image, archive) = (shell_quoted(&self.image), self.image.replace(['/', ':'], "-") + ".tar");
        let arguments = Vec::from_iter(self.arguments.iter().map(|word| shell_quoted(word))).join(" ");
        let input = if self.input.is_some() { " with `dockerfile_inline` as its input" } else { "" };
        Unavailable::new(
            format!("the image {image} must be built, but neither Docker nor Podman answers ({error:#})"),
            format!(
                "start one of them, or on another machine run `docker build --tag {image} {arguments}`{input} and \
                 `docker save --output {archive} {image}`, and give the service `image: ./{archive}`"
            ),
        )
    }
}

/// The end of a build's output, indented, without the lines in which Docker reports its intermediate containers.
fn last_lines(output: &str) -> String {
    // Docker colours the standard error of a step.
    let output = output.replace("\x1b[91m", "").replace("\x1b[0m", "");
    let is_noise = |line: &str| {
        line.trim().is_empty() || [" ---> ", "Removing intermediate"].iter().any(|it| line.starts_with(it))
    };
    let lines = Vec::from_iter(
        output.split(['\r', '\n']).filter(|line| !is_noise(line)).map(|line| format!("  {line}")),
    );
    lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_the_output_is_shown_without_colours_and_containers() {
        let output =
            format!("{}Step 2\r\r\n ---> Running in 1f\n\x1b[91mcc: error\n\x1b[0m", "old\n".repeat(50));
        assert_eq!(last_lines(&output), "  old\n".repeat(LINES_SHOWN - 2) + "  Step 2\n  cc: error");
    }
}
