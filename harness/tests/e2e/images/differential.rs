//! Services print what they see, once under `squall up` and once under `docker compose up`. The outputs must agree.

use std::collections::BTreeMap;

use super::builder::Images;
use super::project::Project;
use super::up::Up;
use crate::squall::until;

/// The number of containers in the folder `differential` that run `observe.py`.
const OBSERVERS: usize = 11;

/// How often each answer is in these logs, once all observers have finished.
fn answers(logs: &str) -> Option<BTreeMap<String, usize>> {
    let mut answers = BTreeMap::new();
    for line in logs.lines().filter(|line| line.contains(" = ")) {
        *answers.entry(line.trim_end().to_owned()).or_default() += 1;
    }
    (logs.matches(" has finished").count() == OBSERVERS).then_some(answers)
}

#[test]
fn services_see_the_same_as_under_docker_compose() {
    let images = Images::new();
    let Some(()) = images.build_python_or_skip() else { return };
    images.copy_fixture("differential");
    images.shell("mkdir -m 777 arrived");
    // The engine refuses a subnet that another project uses.
    let subnet = format!("10.213.{}", std::process::id() % 256);
    let variables =
        format!("OBSERVERS={OBSERVERS}\nCOMPOSE_PROFILES=chosen\nTOKEN=secret\nSUBNET={subnet}\n");
    let Some(project) = Project::load_or_skip(images, "python", &variables) else { return };
    let Project { images, compose, .. } = &project;

    // squall comes first, because Docker changes the mounted folders.
    let up = Up::start(images);
    let of_squall = until("the answers under squall", || answers(&up.logs()));
    drop(up);
    images.shell(&format!("{compose} up --detach"));
    let logs = format!("{compose} logs --no-color --no-log-prefix");
    let of_docker = until("the answers under Docker", || answers(&images.shell(&logs)));

    // The observers would also agree if neither engine had connected them.
    assert_eq!(of_docker.get("api reach:db = 'db'"), Some(&2), "{of_docker:#?}");
    assert_eq!(of_docker.get("reader takes:20:400 = [0, -9]"), Some(&1), "{of_docker:#?}");
    let only_in = |one: &BTreeMap<String, usize>, other: &BTreeMap<String, usize>| {
        Vec::from_iter(one.clone().into_iter().filter(|(line, count)| other.get(line) != Some(count)))
    };
    let (missing, extra) = (only_in(&of_docker, &of_squall), only_in(&of_squall, &of_docker));
    assert!(of_docker == of_squall, "only under Docker: {missing:#?}\nonly under squall: {extra:#?}");
}
