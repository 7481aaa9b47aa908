//! The PostgreSQL client, using the simple query protocol.

use std::io::{Error, ErrorKind};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use async_trait::async_trait;
use reqwest::Method;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::ToSocketAddrs;

use super::Purpose;
use super::connecting::{Connecting, Protocol};
use super::scram::{self, Scram};
use super::sql::{self, Answer, Failure, Session};
use crate::clients::attempts;
use crate::clients::http::Http;
use crate::clients::login::Login;
use crate::clients::messages::next_bytes;
use crate::clients::stream::{self, Stream};
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 5432;
pub(super) const PATRONI_PORT: u16 = 8008;
/// The SQLSTATE with which a replica rejects a write.
const READ_ONLY: &str = "25006";
/// The default user and database.
const USER: &str = "postgres";
/// The supported SASL mechanism, which current servers use by default.
const SCRAM: &str = "SCRAM-SHA-256";

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Postgres { purpose, patroni: None })))
}

/// A client that connects to the primary that its node's Patroni reports.
pub(super) fn patroni(purpose: Purpose) -> Result<Box<dyn Client>> {
    // Whether Patroni's REST API uses TLS is configured apart from PostgreSQL.
    let api = Http::new(purpose.port(PATRONI_PORT), purpose.timeouts)?
        .at(purpose.endpoints.clone())
        .plain_then_over(purpose.login.tls.clone());
    Ok(Box::new(Connecting::new(Postgres { purpose, patroni: Some(api) })))
}

struct Postgres {
    purpose: Purpose,
    /// The Patroni API that is asked for the primary. If `None`, each client connects to the server on its own node.
    patroni: Option<Http>,
}

/// A connection that is ready for a query.
struct Connection {
    stream: BufReader<Stream>,
    /// Whether the server turned out to be a replica.
    is_replica: bool,
    is_discarded: bool,
}

/// A server message: its type byte and its body.
type Message = (u8, Vec<u8>);

impl Connection {
    async fn message(&mut self) -> std::io::Result<Message> {
        let kind = self.stream.read_u8().await?;
        let length =
            self.stream.read_u32().await?.checked_sub(4).ok_or(Error::from(ErrorKind::InvalidData))?;
        Ok((kind, next_bytes(&mut self.stream, length as usize).await?))
    }

    /// Connects to a server and authenticates. With TLS, the server's certificate must be valid for `host`.
    async fn open(address: impl ToSocketAddrs, host: &str, login: &Login) -> Result<Connection> {
        let mut stream = stream::connect(address).await?;
        if login.tls.is_some() {
            // SSLRequest. The server answers `S` if it supports TLS.
            stream.write_all(&[8_u32.to_be_bytes(), 80_877_103_u32.to_be_bytes()].concat()).await?;
            ensure!(stream.read_u8().await? == b'S', "the server does not support TLS: omit tls and ca");
        }
        let stream = BufReader::new(login.secure(stream, host).await?);
        let mut connection = Connection { stream, is_replica: false, is_discarded: false };
        let user = login.user_or(USER);
        let parameters = format!("user\0{user}\0database\0{}\0\0", login.database.as_deref().unwrap_or(USER));
        let mut hello = (parameters.len() as u32 + 8).to_be_bytes().to_vec();
        hello.extend(196_608_u32.to_be_bytes());
        hello.extend(parameters.bytes());
        connection.stream.write_all(&hello).await?;
        let mut scram = Scram::new(login.password(), scram::nonce()?);
        loop {
            match connection.message().await? {
                (b'Z', _) => return Ok(connection),
                (b'E', body) => bail!(said(&body)),
                (b'R', body) => connection.answer_auth_request(&body, user, login, &mut scram).await?,
                _ => {}
            }
        }
    }

    /// Answers an authentication request with the method that the server asks for.
    async fn answer_auth_request(
        &mut self,
        asked: &[u8],
        user: &str,
        login: &Login,
        scram: &mut Scram,
    ) -> Result<()> {
        let (kind, asked) = asked.split_first_chunk().context("truncated authentication request")?;
        let kind = u32::from_be_bytes(*kind);
        ensure!(
            kind == 0 || login.password.is_some(),
            "the server wants a password: -o user=NAME -o password-env=VARIABLE"
        );
        let text = String::from_utf8_lossy(asked);
        let answer = match kind {
            0 => return Ok(()),
            3 => with_nul(login.password()),
            5 => with_nul(&scram::by_md5(user, login.password(), asked)),
            10 if text.split('\0').any(|way| way == SCRAM) => {
                let first = scram.first();
                [&with_nul(SCRAM)[..], &(first.len() as u32).to_be_bytes(), first.as_bytes()].concat()
            }
            11 => scram.client_final(&text)?.into_bytes(),
            12 => return scram.check(&text),
            _ => bail!("unsupported authentication method ({kind})"),
        };
        let length = (answer.len() as u32 + 4).to_be_bytes();
        Ok(self.stream.write_all(&[&b"p"[..], &length, &answer].concat()).await?)
    }
}

/// The SQLSTATE codes and classes after which a statement had no effect, according to appendix A of the PostgreSQL
/// manual. After any other error the outcome is unknown: 40003 and 08007 mean exactly that, and 57P01 may interrupt a
/// commit.
const DEFINITE: [&str; 8] = [
    "40001", // serialization_failure
    "40P01", // deadlock_detected
    "55P03", // lock_not_available
    "25006", // read_only_sql_transaction
    "25P02", // in_failed_sql_transaction
    "22",    // data exception
    "23",    // integrity constraint violation
    "42",    // syntax error or access rule violation
];

/// The SQLSTATE and the message of an error response.
fn said(body: &[u8]) -> String {
    format!("{} {}", field(body, b'C'), field(body, b'M'))
}

/// The field of an error message that has this one-byte name, or an empty text.
fn field(body: &[u8], name: u8) -> String {
    let found = body.split(|&byte| byte == 0).find(|field| field.first() == Some(&name));
    found.map(|field| String::from_utf8_lossy(&field[1..]).into_owned()).unwrap_or_default()
}

fn with_nul(text: &str) -> Vec<u8> {
    [text.as_bytes(), &[0]].concat()
}

/// The values of a row, as text.
fn row(mut body: &[u8]) -> Option<Vec<Option<String>>> {
    let columns = u16::from_be_bytes(body.split_off(..2)?.try_into().ok()?);
    let mut values = Vec::new();
    for _ in 0..columns {
        let length = i32::from_be_bytes(body.split_off(..4)?.try_into().ok()?);
        values.push(match usize::try_from(length) {
            Ok(length) => Some(String::from_utf8_lossy(body.split_off(..length)?).into_owned()),
            Err(_) => None,
        });
    }
    Some(values)
}

#[async_trait]
impl Session for Connection {
    const IS_MYSQL: bool = false;

    fn discard(&mut self) {
        self.is_discarded = true;
    }

    async fn query(&mut self, statement: &str) -> Result<Answer, Failure> {
        let mut query = vec![b'Q'];
        query.extend((statement.len() as u32 + 5).to_be_bytes());
        query.extend(statement.bytes().chain([0]));
        self.stream.write_all(&query).await?;
        let mut answer = Answer::default();
        let mut refusal = None;
        let mut has_columns = false;
        loop {
            match self.message().await? {
                (b'T', _) => has_columns = true,
                (b'D', body) => answer.rows.push(row(&body).context("truncated data row")?),
                (b'C', body) => {
                    // A command tag such as `INSERT 0 1` or `UPDATE 1` ends with the row count.
                    let tag = String::from_utf8_lossy(&body);
                    let last = tag.trim_end_matches('\0').rsplit(' ').next();
                    let counts = sql::COUNTING.iter().any(|verb| tag.starts_with(verb));
                    answer.changed = if counts { last.and_then(|number| number.parse().ok()) } else { None };
                    answer.is_query = std::mem::take(&mut has_columns);
                }
                (b'E', body) => match said(&body) {
                    why if DEFINITE.iter().any(|code| why.starts_with(code)) => refusal = Some(why),
                    why => return Err(anyhow::anyhow!(why).into()),
                },
                (b'Z', _) => break,
                _ => {}
            }
        }
        refusal.map_or(Ok(answer), |why| Err(Failure::Refused(why)))
    }
}

/// The address of the primary, according to this node's Patroni.
async fn primary(patroni: &Http, node: &Node) -> Result<(String, u16)> {
    let answer = patroni.call(Method::GET, node, &["cluster"], None, None).await;
    let cluster = answer.map_err(|failure| anyhow!("patroni: {failure}"))?;
    let mut members = cluster["members"].as_array().into_iter().flatten();
    let leader = members.find(|member| member["role"] == "leader" || member["role"] == "master");
    let leader = leader.context("patroni names no primary")?;
    let host = leader["host"].as_str();
    let port = leader["port"].as_u64().and_then(|port| port.try_into().ok());
    Ok((host.context("a primary without a host")?.to_owned(), port.unwrap_or(PORT)))
}

#[async_trait]
impl Protocol for Postgres {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.purpose.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        let mut connection = match &self.patroni {
            None => {
                let address = self.purpose.address(node, PORT);
                let host = self.purpose.endpoints.host(node);
                Connection::open(address, &host, &self.purpose.login).await?
            }
            Some(patroni) => {
                let (host, port) = primary(patroni, node).await?;
                Connection::open((host.as_str(), port), &host, &self.purpose.login).await?
            }
        };
        let isolation = self.purpose.option("isolation").replace('-', " ");
        if !isolation.is_empty() {
            let set = format!("SET default_transaction_isolation = '{isolation}'");
            sql::must(&mut connection, &set).await?;
        }
        Ok(connection)
    }

    async fn set_up(&self, connection: &mut Connection) -> Result<(), attempts::Failure> {
        Ok(sql::set_up(connection, &self.purpose).await?)
    }

    fn has_idempotent_set_up(&self) -> bool {
        sql::has_idempotent_set_up::<Connection>(&self.purpose)
    }

    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        sql::clean_up(connection, &self.purpose).await
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        let completion = sql::perform(connection, &self.purpose, op).await?;
        connection.is_replica |= completion.error.as_ref().is_some_and(|error| error.starts_with(READ_ONLY));
        Ok(completion)
    }

    /// A Patroni client asks Patroni again after its primary is demoted.
    fn is_usable(&self, connection: &Connection) -> bool {
        !connection.is_discarded && (self.patroni.is_none() || !connection.is_replica)
    }
}
