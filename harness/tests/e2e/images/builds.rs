//! Services with a `build`.

use std::thread;

use super::builder::{Images, has_docker};
use super::reporter;
use crate::squall::{SQUALL, Said};

const TEST: &str = "test -t compose.yaml -w echo --time-limit 1s";

/// `app` is built from the image of `base`, which comes later in the file, and `user` only runs the image of `app`.
const STACK: &str = r#"
services:
  user: {image: $COMPOSE_PROJECT_NAME-app}
  app:
    pull_policy: ${POLICY:-missing}
    build:
      context: conf
      target: wanted
      args: {BASE: $COMPOSE_PROJECT_NAME-base, WORD: '${WORD:-first}', TOKEN: hidden}
      dockerfile_inline: |
        ARG BASE
        FROM $$BASE AS wanted
        ARG WORD
        ARG TOKEN
        ENV SAID="$$WORD $$TOKEN"
        COPY ${COPIED:-own} /
        CMD ["/bin/sh", "-c", "echo $$SAID /own*; exec sleep 600"]
        FROM wanted
        ENV SAID=unwanted
  base: {build: {context: sh.root, dockerfile: ../Base}, scale: 0}
x-squall:
  client: {op-sets: [echo], argv: [sed, -u, 's/"f":"echo"/"type":"ok"/']}
"#;

/// A project with a name of its own, whose images are removed at the end.
struct Project(Images, String);

impl Project {
    fn new(test: &str) -> Project {
        let (images, name) = (reporter(), format!("squall-test-{test}-{}", std::process::id()));
        images.folder.write("compose.yaml", format!("name: {name}{STACK}"));
        images.folder.write("Base", format!("FROM scratch\nLABEL project={name}\nCOPY . /\n"));
        Project(images, name)
    }

    fn test(&self, env: &[(&str, &str)]) -> Said {
        let mut squall = self.0.folder.command(SQUALL);
        squall.envs(env.iter().copied());
        self.0.run(squall, TEST)
    }

    fn has_said(&self, text: &str) -> bool {
        ["nodes/app/app.log", "nodes/user/user.log"].iter().all(|log| self.0.folder.latest().holds(log, text))
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let prune = format!("docker image prune --all --force --filter label=project={}", self.1);
        let _ = self.0.folder.command("sh").args(["-c", &prune]).output();
    }
}

#[test]
fn runs_that_start_together_build_an_image_once_and_a_change_builds_it_again() {
    if !has_docker() {
        return;
    }
    let project = Project::new("once");
    let runs = thread::scope(|scope| {
        [(); 2].map(|()| scope.spawn(|| project.test(&[]))).map(|it| it.join().unwrap())
    });
    let printed = runs.map(|said| said.code(0).stderr).concat();
    assert_eq!(printed.matches("building ").count(), 2, "{printed}");
    assert!(project.has_said("first hidden /own\n"));

    let builds = |env: &[(&str, &str)]| project.test(env).code(0).stderr.matches("building ").count();
    assert_eq!([builds(&[]), builds(&[("POLICY", "build")]), builds(&[("WORD", "second")])], [0, 1, 1]);
    assert!(project.has_said("second hidden"));
    project.0.folder.write("sh.root/own-fix", "");
    assert_eq!(builds(&[("WORD", "second")]), 2);
    assert!(project.has_said("/own /own-fix"));
}

#[test]
fn a_failed_build_shows_its_cause() {
    if !has_docker() {
        return;
    }
    let error = Project::new("failed").test(&[("COPIED", "absent")]).code(254).stderr;
    let cause = error.lines().any(|line| line.contains("absent") && line.contains("not found"));
    assert!(error.contains("service app: `docker build` failed") && cause, "{error}");
}

#[test]
fn without_an_engine_the_error_has_the_command_to_run() {
    let project = Project::new("engine");
    let error = project.test(&[("PATH", "/no/such/folder")]).code(3).stderr;
    let (name, folder) = (&project.1, project.0.folder.path().canonicalize().unwrap());
    let command =
        format!("docker build --tag {name}-base --file {0}/sh.root/../Base {0}/sh.root", folder.display());
    assert!(Vec::from_iter(error.split_whitespace()).join(" ").contains(&command), "{error}");
}
