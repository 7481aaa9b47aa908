//! A wrapper that puts a time limit on each call of a client.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::anyhow;
use async_trait::async_trait;
use squall_checkers::{Op, Type};
use tokio::time::{Instant, sleep, timeout};

use super::{Client, ClientStarts, Completion, Loading, Node};

/// How long a client may take to be ready, or to set up the data, before the clock of a run starts.
const READY_MAX: Duration = ClientStarts::MAX;

/// Only the time beyond this counts as waiting for a start. Clients of a server that is down restart all the time.
const USUAL_START: Duration = Duration::from_secs(1);

/// The time between two checks whether a client's program has started.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// A client with a time limit on every call.
///
/// An operation that times out completes as `info` with the error `timeout`: it may have taken effect, or may still do
/// so. Its future is dropped, which leaves the client in an unknown state; that is safe because a client is never
/// reused after an `info`.
///
/// The time of a new client's first operation counts from when its program reads the request, for which it may take a
/// minute. That operation also gets as much extra time as the slowest client took to become [`ready`](Client::ready),
/// because a wrapper such as `ssh` reads requests at once.
pub struct TimeoutClient {
    client: Box<dyn Client>,
    bound: Duration,
    opened: Instant,
    is_fresh: bool,
    /// The longest time that any client took to become ready, in milliseconds.
    slowest_ms: Arc<AtomicU64>,
    starts: ClientStarts,
}

impl TimeoutClient {
    /// Wraps a client with this time limit. Clients opened from it get the same limit.
    pub fn new(client: Box<dyn Client>, bound: Duration) -> TimeoutClient {
        let (slowest_ms, starts) = Default::default();
        TimeoutClient { client, bound, opened: Instant::now(), is_fresh: true, slowest_ms, starts }
    }

    /// The starts of the clients that are opened from this one.
    #[doc(hidden)]
    pub fn starts(&self) -> ClientStarts {
        self.starts.clone()
    }

    fn late(&self, what: &str) -> anyhow::Error {
        anyhow!("{what} took longer than {:?}", self.bound)
    }
}

async fn until_loaded(is_loading: &Loading, starts: &ClientStarts) {
    let (began, mut waiting) = (Instant::now(), None);
    while is_loading() {
        if began.elapsed() >= USUAL_START {
            waiting.get_or_insert_with(|| starts.wait());
        }
        sleep(LOOK_EVERY).await;
    }
}

fn error_of(done: &anyhow::Result<Completion>) -> Option<String> {
    match done {
        Ok(completion) => completion.error.clone().filter(|_| completion.kind != Type::Ok),
        Err(error) => Some(format!("{error:#}")),
    }
}

#[async_trait]
impl Client for TimeoutClient {
    async fn open(&self, node: &Node) -> anyhow::Result<Box<dyn Client>> {
        match timeout(self.bound, self.client.open(node)).await {
            Ok(Ok(client)) => {
                let (slowest_ms, starts) = (self.slowest_ms.clone(), self.starts.clone());
                Ok(Box::new(TimeoutClient { slowest_ms, starts, ..TimeoutClient::new(client, self.bound) }))
            }
            Ok(Err(error)) => {
                if self.client.loading().is_some() {
                    self.starts.set_failure(Some(format!("{error:#}")));
                }
                Err(error)
            }
            Err(_) => Err(self.late(&format!("opening a client to {}", node.name))),
        }
    }

    async fn setup(&mut self) -> anyhow::Result<()> {
        let bound = self.bound.max(READY_MAX);
        let done = timeout(bound, self.client.setup()).await;
        done.unwrap_or_else(|_| Err(anyhow!("setting up the data took longer than {bound:?}")))
    }

    async fn ready(&mut self) -> anyhow::Result<()> {
        let Ok(ready) = timeout(READY_MAX, self.client.ready()).await else {
            return Err(anyhow!("the client was not ready within {READY_MAX:?}"));
        };
        ready?;
        self.is_fresh = false;
        self.slowest_ms.fetch_max(self.opened.elapsed().as_millis() as u64, Ordering::Relaxed);
        Ok(())
    }

    async fn invoke(&mut self, op: &Op) -> anyhow::Result<Completion> {
        let mut bound = self.bound;
        if std::mem::take(&mut self.is_fresh) {
            bound += Duration::from_millis(self.slowest_ms.load(Ordering::Relaxed));
        }
        let loading = self.client.loading().filter(|is_loading| is_loading());
        let mut invoked = self.client.invoke(op);
        if let Some(is_loading) = loading {
            let early = tokio::select! {
                biased;
                done = &mut invoked => Some(done),
                loaded = timeout(ClientStarts::MAX, until_loaded(&is_loading, &self.starts)) => {
                    loaded.err().map(|_| Err(anyhow!("the client did not start within {:?}", ClientStarts::MAX)))
                }
            };
            self.starts.set_failure(early.as_ref().filter(|_| is_loading()).and_then(error_of));
            if let Some(done) = early {
                return done;
            }
        }
        timeout(bound, invoked).await.unwrap_or_else(|_| Ok(Completion::info("timeout")))
    }

    async fn move_to(&mut self, node: &Node) -> anyhow::Result<()> {
        match timeout(self.bound, self.client.move_to(node)).await {
            Ok(result) => result,
            Err(_) => Err(self.late(&format!("moving to {}", node.name))),
        }
    }

    fn lost_node(&self) -> bool {
        self.client.lost_node()
    }

    async fn close(&mut self) {
        // A client that does not close in time is simply dropped.
        let _ = timeout(self.bound, self.client.close()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_node;
    use super::*;

    /// A test client whose every call takes this long.
    struct Slow(Duration);

    #[async_trait]
    impl Client for Slow {
        async fn open(&self, _: &Node) -> anyhow::Result<Box<dyn Client>> {
            tokio::time::sleep(self.0).await;
            Ok(Box::new(Slow(self.0)))
        }

        async fn setup(&mut self) -> anyhow::Result<()> {
            tokio::time::sleep(self.0).await;
            Ok(())
        }

        async fn invoke(&mut self, _: &Op) -> anyhow::Result<Completion> {
            tokio::time::sleep(self.0).await;
            Ok(Completion::ok())
        }

        async fn close(&mut self) {
            tokio::time::sleep(self.0).await;
        }
    }

    fn bounded(takes: Duration) -> TimeoutClient {
        TimeoutClient::new(Box::new(Slow(takes)), Duration::from_secs(5))
    }

    #[tokio::test(start_paused = true)]
    async fn a_hang_becomes_an_info() {
        let mut client = bounded(Duration::MAX);
        assert_eq!(client.invoke(&Op::new("read")).await.unwrap(), Completion::info("timeout"));
        let error = client.open(&test_node()).await.err().unwrap();
        assert_eq!(error.to_string(), "opening a client to n1 took longer than 5s");
        let error = client.setup().await.unwrap_err();
        assert_eq!(error.to_string(), "setting up the data took longer than 60s");
        client.close().await;
    }

    /// A test client that needs this long to load before its first answer.
    struct Loads(Duration, bool);

    #[async_trait]
    impl Client for Loads {
        async fn open(&self, _: &Node) -> anyhow::Result<Box<dyn Client>> {
            Ok(Box::new(Loads(self.0, false)))
        }

        async fn ready(&mut self) -> anyhow::Result<()> {
            tokio::time::sleep(if self.1 { Duration::ZERO } else { self.0 }).await;
            self.1 = true;
            Ok(())
        }

        async fn invoke(&mut self, _: &Op) -> anyhow::Result<Completion> {
            self.ready().await?;
            Ok(Completion::ok())
        }
    }

    /// Regression: a client that took 6 s to load was restarted forever, because its first operation timed out at 5 s.
    #[tokio::test(start_paused = true)]
    async fn client_startup_time_does_not_count_against_the_first_operation() {
        let read = &Op::new("read");
        let clients =
            TimeoutClient::new(Box::new(Loads(Duration::from_secs(6), false)), Duration::from_secs(5));
        let mut unknown = clients.open(&test_node()).await.unwrap();
        assert_eq!(unknown.invoke(read).await.unwrap(), Completion::info("timeout"));
        let mut first = clients.open(&test_node()).await.unwrap();
        first.ready().await.unwrap();
        assert_eq!(first.invoke(read).await.unwrap(), Completion::ok());
        let mut next = clients.open(&test_node()).await.unwrap();
        assert_eq!(next.invoke(read).await.unwrap(), Completion::ok());
        let never = TimeoutClient::new(Box::new(Loads(Duration::MAX, false)), Duration::from_secs(5));
        let error = never.open(&test_node()).await.unwrap().ready().await.unwrap_err();
        assert_eq!(error.to_string(), "the client was not ready within 60s");
    }

    /// A test program that reads its first request at this time, and never answers it.
    struct Reads(Instant);

    #[async_trait]
    impl Client for Reads {
        async fn open(&self, _: &Node) -> anyhow::Result<Box<dyn Client>> {
            anyhow::bail!("no such file")
        }

        fn loading(&self) -> Option<Loading> {
            let at = self.0;
            Some(Box::new(move || Instant::now() < at))
        }

        async fn invoke(&mut self, _: &Op) -> anyhow::Result<Completion> {
            std::future::pending().await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_program_that_has_started_can_time_out() {
        let reads_after = |seconds| {
            let program = Reads(Instant::now() + Duration::from_secs(seconds));
            TimeoutClient::new(Box::new(program), Duration::from_secs(5))
        };
        let mut slow = reads_after(40);
        assert_eq!(slow.invoke(&Op::new("read")).await.unwrap(), Completion::info("timeout"));
        assert_eq!((slow.starts.waited().as_secs(), slow.starts.failure()), (39, None));
        assert!(slow.open(&test_node()).await.is_err());
        assert_eq!(slow.starts.failure().unwrap(), "no such file");
        let mut stuck = reads_after(70);
        assert!(stuck.invoke(&Op::new("read")).await.is_err());
        assert_eq!(stuck.starts.failure().unwrap(), "the client did not start within 60s");
    }

    #[tokio::test(start_paused = true)]
    async fn an_operation_within_the_timeout_is_unaffected() {
        let client = bounded(Duration::from_secs(4));
        let mut client = client.open(&test_node()).await.unwrap();
        client.setup().await.unwrap();
        assert_eq!(client.invoke(&Op::new("read")).await.unwrap().kind, Type::Ok);
    }
}
