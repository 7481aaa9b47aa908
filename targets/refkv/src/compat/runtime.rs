//! The runtime API of the first release, which exposed Raft's own types.

#[doc(hidden)]
#[deprecated(note = "use `runtime::args`")]
pub mod args {
    pub use crate::runtime::args::{Args, with_port};
}

#[doc(hidden)]
#[deprecated(note = "use `runtime::wal`")]
pub mod wal {
    use crate::catalog::Bugs;
    use crate::compat::raft::{Durable, Record};
    use crate::compat::{cast, try_cast};
    use crate::designs::raft::{self as today, driven};
    pub use crate::runtime::wal::{Wal, WalStats};
    use anyhow::Result;
    use std::path::Path;

    impl Wal {
        #[doc(hidden)]
        #[inline]
        pub fn open(dir: &Path) -> Result<(Wal, Durable)> {
            let mut durable = today::Durable::default();
            let wal = Wal::recover(dir, Bugs::default(), &mut |json| driven::replay(&mut durable, json))?;
            Ok((wal, try_cast(&durable)?))
        }

        #[doc(hidden)]
        #[inline]
        pub fn append(&mut self, records: &[Record]) -> Result<()> {
            self.push(&records.iter().map(|record| driven::record(&cast(record))).collect::<Vec<_>>())
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `runtime::peer`")]
pub mod peer {
    use crate::compat::raft::Message;
    use crate::runtime::peer::read_frames;
    pub use crate::runtime::peer::{Hello, LinkStats, Links};

    impl Links {
        #[doc(hidden)]
        #[inline]
        pub fn send(&self, message: Message) {
            self.send_to(&message.to, crate::parts::node::json(&message));
        }
    }

    pub async fn read_link(
        stream: tokio::net::TcpStream,
        hello: impl AsyncFnMut(Hello),
        mut message: impl AsyncFnMut(Message),
    ) -> std::io::Result<()> {
        let parse = async |json: Vec<u8>| {
            message(serde_json::from_slice(&json)?).await;
            Ok(())
        };
        read_frames(stream, hello, parse).await
    }
}

#[doc(hidden)]
#[deprecated(note = "use `runtime::metrics`")]
pub mod metrics {
    use crate::compat::raft::Status;
    use crate::runtime::metrics as today;
    use crate::runtime::wal::WalStats;

    #[derive(Debug, Clone)]
    pub struct View {
        pub status: Status,
        pub wal: WalStats,
        pub sent: u64,
        pub dropped: u64,
        pub connects: u64,
    }

    impl View {
        pub fn prometheus(&self) -> String {
            self.today().prometheus()
        }

        pub(super) fn today(&self) -> today::View {
            let View { status, wal, sent, dropped, connects } = self.clone();
            today::View { status: status.today().into(), wal, sent, dropped, connects }
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `runtime::server`")]
pub mod server {
    pub use super::metrics::View;
    use crate::compat::raft::{Answer, Message, Request};
    use crate::runtime::peer::Hello;
    pub use crate::runtime::server::run;
    use tokio::sync::oneshot;

    #[derive(Debug)]
    pub enum Event {
        Message(Message),
        Hello(Hello),
        Request(Request, oneshot::Sender<Answer>),
    }
}

#[doc(hidden)]
#[deprecated(note = "use `runtime::http`")]
pub mod http {
    use super::server::{Event, View};
    use crate::compat::raft::{Op, Request};
    use crate::error::{self, ErrorCode};
    use crate::protocol;
    use crate::runtime::{event, http as today};
    use axum::Router;
    use axum::extract::{DefaultBodyLimit, State};
    use axum::http::{Method, Uri};
    use tokio::sync::{mpsc, oneshot, watch};

    #[derive(Debug, Clone)]
    pub struct Api {
        pub events: mpsc::Sender<Event>,
        pub view: watch::Receiver<View>,
        pub peer_port: u16,
    }

    #[inline]
    pub fn router(api: Api) -> Router {
        let serve = async |State(api): State<Api>, method: Method, mut uri: Uri, headers, body| {
            if method.is_safe() && uri.path() == "/v1/members" {
                uri = Uri::from_static("/v1/members/local");
            }
            let (events, mut inbox) = mpsc::channel(1);
            let view = watch::channel(api.view.borrow().today()).1;
            let state = State(today::Api { events, view, peer_port: api.peer_port, after: None });
            tokio::spawn(async move {
                if let Some(event::Event::Request(request, client)) = inbox.recv().await {
                    let _ = client.send(ask(&api, request).await.unwrap_or_else(protocol::Answer::Error));
                }
            });
            today::serve(state, method, uri, headers, body).await
        };
        Router::new().fallback(serve).layer(DefaultBodyLimit::max(today::BODY_BYTES_MAX)).with_state(api)
    }

    async fn ask(api: &Api, request: protocol::Request) -> Result<protocol::Answer, ErrorCode> {
        let op = Op::of(request.op.into()).ok_or(error::NOT_SERVED)?;
        let (sender, answer) = oneshot::channel();
        let event = Event::Request(Request { key: request.key, op }, sender);
        api.events.try_send(event).map_err(|_| error::OVERLOADED)?;
        Ok(answer.await.map_err(|_| error::INTERNAL)?.today().into())
    }
}
