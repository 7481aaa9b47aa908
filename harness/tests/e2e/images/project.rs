//! Compose projects on the real Docker engine.

use super::builder::{Images, has_docker};
use crate::squall::{Said, ended};

/// The commands that may run Compose. `setup.sh` installs the first.
const COMPOSE: [&str; 3] = [
    "\"${XDG_CACHE_HOME:-$HOME/.cache}/squall/compose/bin/docker-compose\"",
    "docker compose",
    "docker-compose",
];

/// A compose project in the test's folder. It is taken down and its image is removed when the test ends.
pub(super) struct Project {
    pub(super) images: Images,
    /// The name of the project, and also of its image.
    pub(super) name: String,
    /// The shell command that runs Compose.
    pub(super) compose: &'static str,
}

impl Project {
    /// Loads `IMAGE.tar` into the engine, and writes `.env` with the project's name and these lines. Skips the test
    /// without Docker and a current Compose.
    pub(super) fn load_or_skip(images: Images, image: &str, variables: &str) -> Option<Project> {
        has_docker().then_some(())?;
        let suffix = images.folder.path().to_string_lossy().rsplit(".tmp").next()?.to_lowercase();
        let name = format!("squall-test-{suffix}");
        let names = ["COMPOSE_PROJECT_NAME", "IMAGE", "ETCD_IMAGE"].map(|it| format!("{it}={name}\n"));
        images.folder.write(".env", names.concat() + variables);
        // `post_start` is the newest key that a test uses.
        images.folder.write("newest.yaml", "services: {a: {image: a, post_start: [{command: a}]}}");
        let is_current =
            |compose: &&str| attempt(&images, &format!("{compose} -f newest.yaml config")).code == 0;
        let Some(compose) = COMPOSE.into_iter().find(is_current) else {
            squall_testkit::skip("not installed: Docker Compose 2.30 or later");
            return None;
        };
        images.shell(&format!("docker tag \"$(docker load -q -i {image}.tar | sed 's/.*: //')\" {name}"));
        Some(Project { images, name, compose })
    }
}

fn attempt(images: &Images, script: &str) -> Said {
    ended(images.folder.command("sh").args(["-c", script]))
}

impl Drop for Project {
    fn drop(&mut self) {
        let Project { images, name, compose } = self;
        if std::thread::panicking() {
            eprintln!("{}", attempt(images, &format!("{compose} logs --no-color --tail 20")).stdout);
        }
        attempt(images, &format!("{compose} down --volumes --timeout 0; docker rmi {name}"));
    }
}
