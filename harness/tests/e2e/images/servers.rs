//! Images that behave like the official ones of PostgreSQL, Redis, NATS and Python, from the example shop's script.
//! Each function writes `NAME.tar`, or skips the test and returns `None` if the machine lacks the programs.

use squall_node::programs::find_in;
use squall_testkit::{has, skip};

use super::builder::Images;

impl Images {
    fn make_or_skip(&self, name: &str, programs: &[&str]) -> Option<()> {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/shop/make-images");
        (has(&["python3"]) && has(programs)).then(|| drop(self.shell(&format!("'{script}' {name}"))))
    }

    pub(crate) fn build_postgres_or_skip(&self) -> Option<()> {
        if find_in("/usr/lib/postgresql/*/bin", "postgres").is_none() {
            skip("not installed: postgresql");
            return None;
        }
        self.make_or_skip("postgres", &[])
    }

    pub(crate) fn build_redis_or_skip(&self) -> Option<()> {
        self.make_or_skip("redis", &["redis-server", "redis-cli"])
    }

    pub(crate) fn build_nats_or_skip(&self) -> Option<()> {
        self.make_or_skip("nats", &["nats-server"])
    }

    pub(crate) fn build_python_or_skip(&self) -> Option<()> {
        self.make_or_skip("python", &["/usr/bin/python3"])
    }
}
