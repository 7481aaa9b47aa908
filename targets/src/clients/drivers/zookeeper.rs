//! The ZooKeeper client, using the native protocol: integers are big-endian, and strings and lists are length-prefixed.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_history::CAS_MISMATCH;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::Purpose;
use super::connecting::{CHANGED, Connecting, Protocol};
use crate::clients::attempts;
use crate::clients::login::Login;
use crate::clients::messages::next_bytes;
use crate::clients::stream::Stream;
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 2181;
pub(super) const OP_SETS: &[&str] = &["register", "register-delete", "set"];

/// The shortest session timeout that is requested.
const SESSION_MIN: Duration = Duration::from_secs(10);
/// A session that has been idle for this long is not reused.
const IDLE_MAX: Duration = Duration::from_secs(4);

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(ZooKeeper(purpose))))
}

struct ZooKeeper(Purpose);

/// Request opcodes.
#[derive(Clone, Copy)]
enum Ask {
    Create = 1,
    Delete = 2,
    Get = 4,
    Set = 5,
    Children = 8,
    Sync = 9,
}

/// The opcode of the authentication request, and its fixed xid.
const AUTH: i32 = 100;
const AUTH_NUMBER: i32 = -4;

/// Error codes that operations expect.
const NO_NODE: i32 = -101;
const BAD_VERSION: i32 = -103;
const NODE_EXISTS: i32 = -110;
/// The codes of `KeeperException` after which a request had no effect: NoNode, BadVersion, NodeExists, BadArguments,
/// NoAuth, NotEmpty, InvalidACL and NotReadOnly. After any other, such as ConnectionLoss, the outcome is unknown.
const DEFINITE: [i32; 8] = [NO_NODE, BAD_VERSION, NODE_EXISTS, -8, -102, -111, -114, -119];

struct Session {
    stream: BufReader<Stream>,
    asked: i32,
    used: Instant,
}

/// The result of a request: the response body, or the error code.
type Answer = Result<Body, i32>;

/// A response body that is consumed from the front.
struct Body(Vec<u8>);

impl Body {
    fn int(&mut self) -> Result<i32> {
        Ok(i32::from_be_bytes(self.take(4)?.try_into().expect("four bytes")))
    }

    fn text(&mut self) -> Result<Vec<u8>> {
        let length = self.int()?.max(0) as usize;
        self.take(length)
    }

    fn take(&mut self, count: usize) -> Result<Vec<u8>> {
        anyhow::ensure!(self.0.len() >= count, "truncated response");
        Ok(self.0.drain(..count).collect())
    }

    /// Reads a znode's data and its version, which follows four 64-bit fields.
    fn data(&mut self) -> Result<(Value, i32)> {
        let data = self.text()?;
        self.take(32)?;
        Ok((serde_json::from_slice(&data)?, self.int()?))
    }
}

fn text(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as i32).to_be_bytes(), bytes].concat()
}

impl Session {
    async fn open(stream: Stream, login: &Login, timeouts: Timeouts) -> Result<Session> {
        // The client sends no pings, so the session must outlast an operation.
        let session_ms =
            i32::try_from((timeouts.answer + IDLE_MAX).max(SESSION_MIN).as_millis()).unwrap_or(i32::MAX);
        let mut session = Session { stream: BufReader::new(stream), asked: 0, used: Instant::now() };
        // The connect request: protocol version, last zxid seen, session timeout, session id, session password, and
        // `readOnly = false`, which rules out a server without a quorum.
        let hello = [&[0; 12][..], &session_ms.to_be_bytes(), &[0; 8], &text(&[0; 16]), &[0]].concat();
        session.stream.write_all(&text(&hello)).await?;
        let mut answer = session.frame().await?;
        answer.int()?;
        anyhow::ensure!(answer.int()? > 0, "the server refused a session");
        if login.user.is_some() {
            let who = format!("{}:{}", login.user_or(""), login.password());
            let head = [AUTH_NUMBER, AUTH, 0].map(i32::to_be_bytes).concat();
            let request = [&head[..], &text(b"digest"), &text(who.as_bytes())].concat();
            session.stream.write_all(&text(&request)).await?;
            let mut answer = session.frame().await?;
            answer.take(12)?;
            anyhow::ensure!(answer.int()? == 0, "the server rejected the user name or password");
        }
        Ok(session)
    }

    async fn frame(&mut self) -> Result<Body> {
        let length = self.stream.read_i32().await?;
        let length = usize::try_from(length).context("a frame of negative length")?;
        Ok(Body(next_bytes(&mut self.stream, length).await?))
    }

    async fn ask(&mut self, what: Ask, path: &str, more: &[u8]) -> Result<Answer> {
        self.asked += 1;
        self.used = Instant::now();
        let head = [self.asked.to_be_bytes(), (what as i32).to_be_bytes()].concat();
        let request = [&head[..], &text(path.as_bytes()), more].concat();
        self.stream.write_all(&text(&request)).await?;
        loop {
            let mut body = self.frame().await?;
            let number = body.int()?;
            body.take(8)?;
            let refusal = body.int()?;
            match number == self.asked {
                _ if refusal != 0 && !DEFINITE.contains(&refusal) => {
                    bail!("server error with unknown outcome ({refusal})")
                }
                true if refusal == 0 => return Ok(Ok(body)),
                true => return Ok(Err(refusal)),
                false => {}
            }
        }
    }

    /// Creates a znode with an open ACL.
    async fn create(&mut self, path: &str, data: &str) -> Result<Answer> {
        let all =
            [&1_i32.to_be_bytes()[..], &31_i32.to_be_bytes(), &text(b"world"), &text(b"anyone")].concat();
        let more = [&text(data.as_bytes())[..], &all, &0_i32.to_be_bytes()].concat();
        self.ask(Ask::Create, path, &more).await
    }

    async fn get(&mut self, path: &str, syncs: bool) -> Result<Result<(Value, i32), i32>> {
        if syncs && let Err(refusal) = self.ask(Ask::Sync, path, &[]).await? {
            return Ok(Err(refusal));
        }
        match self.ask(Ask::Get, path, &[0]).await? {
            Ok(mut body) => Ok(Ok(body.data()?)),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    async fn set(&mut self, path: &str, data: &str, version: i32) -> Result<Answer> {
        self.ask(Ask::Set, path, &[&text(data.as_bytes())[..], &version.to_be_bytes()].concat()).await
    }
}

fn refused(number: i32) -> Completion {
    Completion::fail(format!("refused by the server ({number})"))
}

impl ZooKeeper {
    fn path(&self, name: impl std::fmt::Display) -> String {
        format!("/{}", self.0.key(name))
    }
}

#[async_trait]
impl Protocol for ZooKeeper {
    type Connection = Session;

    fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Session> {
        Session::open(self.0.connect(node, PORT).await?, &self.0.login, self.0.timeouts).await
    }

    async fn set_up(&self, session: &mut Session) -> Result<(), attempts::Failure> {
        let whole = self.path("set");
        let ends = whole.match_indices('/').skip(1).map(|(at, _)| at).chain([whole.len()]);
        for end in ends {
            match session.create(&whole[..end], "").await? {
                Ok(_) | Err(NODE_EXISTS) => {}
                Err(refusal) => Err(anyhow::anyhow!("{} cannot be created ({refusal})", &whole[..end]))?,
            }
        }
        Ok(())
    }

    async fn clean_up(&self, session: &mut Session) -> Result<bool> {
        let whole = self.path("");
        let own = whole.trim_end_matches('/');
        for folder in [format!("{own}/set"), own.to_owned()] {
            let mut names = match session.ask(Ask::Children, &folder, &[0]).await? {
                Ok(names) => names,
                Err(NO_NODE) => continue,
                Err(refusal) => bail!("{folder} cannot be listed ({refusal})"),
            };
            for _ in 0..names.int()? {
                let path = format!("{folder}/{}", String::from_utf8(names.text()?)?);
                // Version -1 matches any version.
                let _ = session.ask(Ask::Delete, &path, &(-1_i32).to_be_bytes()).await?;
            }
        }
        // The parent may still hold the keys of other runs, so a failure to delete it is ignored.
        let done = session.ask(Ask::Delete, own, &(-1_i32).to_be_bytes()).await?;
        let above = own.rsplit_once('/').map_or("", |(above, _)| above);
        let _ = session.ask(Ask::Delete, above, &(-1_i32).to_be_bytes()).await?;
        Ok(matches!(done, Ok(_) | Err(NO_NODE)))
    }

    async fn perform(&self, session: &mut Session, op: &Op) -> Result<Completion> {
        let syncs = self.0.option("reads") == "sync";
        match (&*op.f, &op.value) {
            ("add", element) => {
                let path = self.path(format_args!("set/{element}"));
                Ok(session.create(&path, "").await?.map_or_else(refused, |_| Completion::ok()))
            }
            ("read", Value::Null) => {
                let path = self.path("set");
                if syncs && let Err(refusal) = session.ask(Ask::Sync, &path, &[]).await? {
                    return Ok(refused(refusal));
                }
                let mut body = match session.ask(Ask::Children, &path, &[0]).await? {
                    Ok(body) => body,
                    Err(refusal) => return Ok(refused(refusal)),
                };
                let count = body.int()?;
                let elements =
                    (0..count).map(|_| anyhow::Ok(serde_json::from_slice::<Value>(&body.text()?)?));
                Ok(Completion::value(elements.collect::<Result<Value>>()?))
            }
            (f, Value::Array(pair)) if pair.len() == 2 => {
                let path = self.path(&pair[0]);
                self.on_register(session, f, &path, pair, syncs).await
            }
            _ => bail!("zookeeper's client does not support {op}"),
        }
    }

    fn is_usable(&self, session: &Session) -> bool {
        session.used.elapsed() < IDLE_MAX
    }
}

impl ZooKeeper {
    async fn on_register(
        &self,
        session: &mut Session,
        f: &str,
        path: &str,
        pair: &[Value],
        syncs: bool,
    ) -> Result<Completion> {
        Ok(match (f, &pair[1]) {
            ("read", _) => match session.get(path, syncs).await? {
                Ok((value, _)) => Completion::value(json!([pair[0], value])),
                Err(NO_NODE) => Completion::value(json!([pair[0], null])),
                Err(refusal) => refused(refusal),
            },
            // A delete writes null instead of removing the znode. A recreated znode restarts its version count, so a
            // slow cas could wrongly match a version of the new znode.
            ("write" | "delete", value) => {
                let data = if f == "delete" { Value::Null.to_string() } else { value.to_string() };
                let mut done = session.set(path, &data, -1).await?;
                if matches!(done, Err(NO_NODE)) {
                    done = session.create(path, &data).await?;
                }
                if matches!(done, Err(NODE_EXISTS)) {
                    done = session.set(path, &data, -1).await?;
                }
                done.map_or_else(refused, |_| Completion::ok())
            }
            ("cas", Value::Array(values)) if values.len() == 2 => {
                let (old, new) = (&values[0], values[1].to_string());
                let done = match session.get(path, syncs).await? {
                    Ok((value, version)) if value == *old => session.set(path, &new, version).await?,
                    Err(NO_NODE) if old.is_null() => session.create(path, &new).await?,
                    Ok(_) | Err(NO_NODE) => return Ok(Completion::fail(CAS_MISMATCH)),
                    Err(refusal) => return Ok(refused(refusal)),
                };
                match done {
                    Ok(_) => Completion::ok(),
                    Err(BAD_VERSION | NO_NODE | NODE_EXISTS) => Completion::fail(CHANGED),
                    Err(refusal) => refused(refusal),
                }
            }
            _ => bail!("zookeeper's client does not support {f}"),
        })
    }
}
