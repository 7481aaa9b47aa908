//! Stacks of real servers, an application and a set-up job, whose compose files know nothing of squall.

use squall_testkit::runs_long_tests;

use super::builder::Images;
use crate::squall::RunDir;

/// A compose file in the folder `applications`.
struct Application {
    file: &'static str,
    servers: &'static [fn(&Images) -> Option<()>],
    /// The arguments that choose among several kinds of servers.
    choice: &'static str,
}

const POSTGRES: Application =
    Application { file: "postgres.yaml", servers: &[Images::build_postgres_or_skip], choice: "" };
const REDIS: Application =
    Application { file: "redis.yaml", servers: &[Images::build_redis_or_skip], choice: "" };
const NATS: Application =
    Application { file: "nats.yaml", servers: &[Images::build_nats_or_skip], choice: "" };
const ALL: Application = Application {
    file: "all.yaml",
    servers: &[Images::build_postgres_or_skip, Images::build_redis_or_skip, Images::build_nats_or_skip],
    choice: " --driver postgres",
};

const VARIABLES: &str = "POSTGRES_IMAGE=./postgres.tar\nREDIS_IMAGE=./redis.tar\nNATS_IMAGE=./nats.tar
PYTHON_IMAGE=./python.tar\nDB_PASSWORD=correct-horse\n";

impl Application {
    fn prepare_or_skip(&self) -> Option<Images> {
        let images = Images::new();
        self.servers.iter().try_for_each(|build| build(&images))?;
        images.build_python_or_skip()?;
        images.copy_fixture("applications");
        images.shell(&format!("mv {} compose.yaml", self.file));
        images.folder.write(".env", VARIABLES);
        Some(images)
    }

    /// Asserts that a test by an ordinary user is valid, and that the application has worked meanwhile.
    fn test(&self, images: &Images, args: &str) -> RunDir {
        let has_order = || images.folder.latest().holds("nodes/customer/customer.log", "order: 201");
        let args = format!("test -t compose.yaml{} {args}", self.choice);
        let said = images.folder.repeated(&args, |_| has_order(), |args| images.squall_unprivileged(args));
        let (said, run) = (said.code(0), images.folder.latest());
        assert!(run.holds("nodes/setup/setup.log", "the shop is set up") && has_order(), "{said:#?}");
        run
    }

    fn reaches_a_verdict(&self) {
        let Some(images) = self.prepare_or_skip() else { return };
        self.test(&images, "--time-limit 2s");
    }

    fn repeats(&self) {
        let Some(images) = self.prepare_or_skip() else { return };
        let hash = || {
            let run = self.test(&images, "--deterministic --seed 1 --rate 20 --time-limit 3s");
            run.config()["deterministic"]["hash"].clone()
        };
        assert_eq!(hash(), hash());
    }
}

#[test]
fn an_application_with_postgres_reaches_a_verdict() {
    POSTGRES.reaches_a_verdict();
}

#[test]
fn an_application_with_redis_reaches_a_verdict() {
    REDIS.reaches_a_verdict();
}

#[test]
fn an_application_with_nats_reaches_a_verdict() {
    NATS.reaches_a_verdict();
}

#[test]
fn an_application_with_three_kinds_of_servers_reaches_a_verdict() {
    ALL.reaches_a_verdict();
}

#[test]
fn an_application_with_three_kinds_of_servers_repeats() {
    ALL.repeats();
}

#[test]
fn each_application_with_one_kind_of_server_repeats() {
    if runs_long_tests() {
        [POSTGRES, REDIS, NATS].iter().for_each(Application::repeats);
    }
}
