//! The MySQL and MariaDB client, using the text protocol.

use std::collections::VecDeque;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, bail};
use async_trait::async_trait;
use squall_workloads::{Client, Completion, Node, Op};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::Purpose;
use super::connecting::{Connecting, Protocol};
use super::scram;
use super::sql::{self, Answer, Failure, Session};
use crate::clients::attempts;
use crate::clients::login::Login;
use crate::clients::stream::{self, Stream};
use crate::clients::timeouts::Timeouts;
use crate::clients::tls::rsa;

pub(super) const PORT: u16 = 3306;
/// The default user and database.
const USER: &str = "squall";
/// The authentication plugin that the client offers first.
const NATIVE: &str = "mysql_native_password";
/// Protocol 4.1, with transactions, secure passwords, a database and plugins for authentication.
const CAPABILITIES: u32 = 0x0200 | 0x2000 | 0x8000 | 0x0008 | 0x0008_0000;
/// The capability flag `CLIENT_SSL`, which switches the connection to TLS.
const ENCRYPTED: u32 = 0x0800;
/// The packet by which a client of `caching_sha2_password` asks for the server's RSA key.
const REQUEST_PUBLIC_KEY: u8 = 2;

/// Errors after which a statement had no effect, according to MySQL's "Server Error Message Reference" and "MariaDB
/// Error Codes". After any other error the outcome is unknown. That includes 3101: a member of a replication group also
/// returns it when it leaves the group, for transactions that the other members may commit.
const DEFINITE: [u16; 12] = [
    1213, // deadlock, or a failed certification in Galera: the transaction was rolled back
    1205, // lock wait timeout: the statement was rolled back
    1020, // the record has changed since it was read (snapshot isolation)
    1047, // unknown command: a Galera node outside the primary component
    1062, // duplicate key
    1290, 1792, 1836, // the server or the transaction is read-only
    1044, 1142, // access denied
    1064, 1146, // bad syntax; no such table
];

/// The most columns that a result can have.
const COLUMNS_MAX: u64 = 4096;

/// A ready Galera node may briefly return this error while another node joins.
const NOT_READY: u16 = 1047;

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(MySql(purpose))))
}

struct MySql(Purpose);

/// A connection that is ready for a query.
struct Connection {
    stream: BufReader<Stream>,
    is_discarded: bool,
    /// The code of the error with which the server refused the last statement.
    refusal: Option<u16>,
}

/// A packet that is consumed from the front.
struct Packet(VecDeque<u8>);

impl Packet {
    fn first(&self) -> u8 {
        self.0.front().copied().unwrap_or(0xff)
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        self.0.drain(..count.min(self.0.len())).collect()
    }

    /// Reads a length-encoded integer; `None` for NULL.
    fn length(&mut self) -> Option<u64> {
        let first = self.0.pop_front()?;
        let count = match first {
            0xfb => return None,
            0xfc => 2,
            0xfd => 3,
            0xfe => 8,
            small => return Some(small.into()),
        };
        Some(self.bytes(count).iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    /// Reads a NUL-terminated string.
    fn text(&mut self) -> String {
        let length = self.0.iter().position(|&byte| byte == 0).unwrap_or(self.0.len());
        let text = String::from_utf8_lossy(&self.bytes(length)).into_owned();
        self.bytes(1);
        text
    }

    /// Reads the 20-byte salt from the server's handshake packet.
    fn salt(&mut self) -> Vec<u8> {
        self.bytes(1);
        self.text();
        self.bytes(4);
        let mut salt = self.bytes(8);
        self.bytes(19);
        salt.extend(self.bytes(12));
        salt
    }

    /// Reads the code and the message of an error packet.
    fn error(&mut self) -> (u16, String) {
        let head = self.bytes(9);
        let number =
            u16::from_le_bytes([head.get(1).copied().unwrap_or(0), head.get(2).copied().unwrap_or(0)]);
        (number, format!("{number} {}", String::from_utf8_lossy(self.0.make_contiguous())))
    }

    /// Whether this is an EOF packet, which ends a list of columns or rows.
    fn is_end(&self) -> bool {
        self.first() == 0xfe && self.0.len() < 9
    }
}

impl Connection {
    async fn packet(&mut self) -> std::io::Result<Packet> {
        Ok(read(&mut self.stream).await?.1)
    }

    async fn send(&mut self, number: u8, body: &[u8]) -> std::io::Result<()> {
        self.stream.write_all(&framed(number, body)).await
    }

    fn failure(&mut self, mut packet: Packet) -> Failure {
        let (number, why) = packet.error();
        self.refusal = Some(number);
        if DEFINITE.contains(&number) { Failure::Refused(why) } else { anyhow::anyhow!(why).into() }
    }

    /// Connects to a server and authenticates. With TLS, the server's certificate must be valid for `host`.
    async fn open(address: SocketAddr, host: &str, login: &Login) -> Result<Connection> {
        let mut stream = stream::connect(address).await?;
        // Read without buffering: no byte after the first packet may be consumed before the TLS handshake.
        let (_, mut hello) = read(&mut stream).await?;
        if hello.first() == 0xff {
            bail!("{}", hello.error().1);
        }
        let mut salt = hello.salt();
        let encrypts = if login.tls.is_some() { ENCRYPTED } else { 0 };
        let mut answer = (CAPABILITIES | encrypts).to_le_bytes().to_vec();
        answer.extend(0x0100_0000_u32.to_le_bytes());
        // utf8mb4.
        answer.push(45);
        answer.extend([0; 23]);
        let mut number = 1;
        if login.tls.is_some() {
            stream.write_all(&framed(number, &answer)).await?;
            number += 1;
        }
        let mut connection = Connection {
            stream: BufReader::new(login.secure(stream, host).await?),
            is_discarded: false,
            refusal: None,
        };
        let (user, password) = (login.user_or(USER), login.password());
        answer.extend(user.bytes().chain([0]));
        let proven = auth_response(NATIVE, password, &salt)?;
        answer.push(proven.len() as u8);
        answer.extend(proven);
        let database = login.database.as_deref().unwrap_or(USER);
        answer.extend(format!("{database}\0{NATIVE}\0").bytes());
        connection.send(number, &answer).await?;
        loop {
            let (number, mut reply) = read(&mut connection.stream).await?;
            let answer = match reply.first() {
                0 => return Ok(connection),
                0xff => bail!("{}", reply.error().1),
                // Auth switch request: the user has a different authentication plugin.
                0xfe => {
                    reply.bytes(1);
                    let way = reply.text();
                    salt = reply.bytes(20);
                    auth_response(&way, password, &salt)?
                }
                // caching_sha2_password: fast authentication succeeded.
                1 if reply.0.get(1) == Some(&3) => continue,
                1 if login.tls.is_some() => format!("{password}\0").into_bytes(),
                // Full authentication without TLS: the password is encrypted with the server's public key.
                1 if reply.0.get(1) == Some(&4) => vec![REQUEST_PUBLIC_KEY],
                1 => {
                    let plain = password.bytes().chain([0]).zip(salt.iter().cycle());
                    let masked = Vec::from_iter(plain.map(|(byte, mask)| byte ^ mask));
                    rsa::encrypt(&reply.0.make_contiguous()[1..], &masked)
                        .context("encrypting the password")?
                }
                other => bail!("unexpected packet {other:#04x} during authentication"),
            };
            connection.send(number + 1, &answer).await?;
        }
    }
}

/// The authentication response for the plugin named `way`.
fn auth_response(way: &str, password: &str, salt: &[u8]) -> Result<Vec<u8>> {
    Ok(match way {
        _ if password.is_empty() => Vec::new(),
        NATIVE => scram::by_sha1(password, salt),
        "caching_sha2_password" => scram::by_sha256(password, salt),
        _ => bail!(
            "the user authenticates with {way}, which squall does not support: use caching_sha2_password"
        ),
    })
}

/// Frames a packet with this sequence number.
fn framed(number: u8, body: &[u8]) -> Vec<u8> {
    let mut packet = (body.len() as u32).to_le_bytes()[..3].to_vec();
    packet.push(number);
    packet.extend(body);
    packet
}

/// Reads a packet and its sequence number.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> std::io::Result<(u8, Packet)> {
    let mut head = [0; 4];
    stream.read_exact(&mut head).await?;
    let mut body = vec![0; u32::from_le_bytes([head[0], head[1], head[2], 0]) as usize];
    stream.read_exact(&mut body).await?;
    Ok((head[3], Packet(body.into())))
}

#[async_trait]
impl Session for Connection {
    const IS_MYSQL: bool = true;

    fn discard(&mut self) {
        self.is_discarded = true;
    }

    async fn query(&mut self, statement: &str) -> Result<Answer, Failure> {
        self.refusal = None;
        let mut query = vec![3];
        query.extend(statement.bytes());
        self.send(0, &query).await?;
        let mut head = self.packet().await?;
        let verb = sql::verb(statement, Self::SYNTAX);
        let counts = sql::COUNTING.contains(&verb.as_str());
        match head.first() {
            0xff => return Err(self.failure(head)),
            0 => {
                head.bytes(1);
                // The count of a `CALL` is that of some statement in the procedure, and proves nothing.
                let changed = head.length().filter(|_| counts || verb == "WITH");
                return Ok(Answer { changed, ..Answer::default() });
            }
            _ => {}
        }
        let columns =
            head.length().filter(|&columns| columns <= COLUMNS_MAX).context("invalid column count")?;
        while !self.packet().await?.is_end() {}
        let mut answer = Answer { is_query: true, ..Answer::default() };
        loop {
            let mut row = self.packet().await?;
            if row.is_end() {
                // A statement with `RETURNING` sends the changed rows instead of their count.
                return Ok(Answer { changed: counts.then_some(answer.rows.len() as u64), ..answer });
            }
            if row.first() == 0xff {
                return Err(self.failure(row));
            }
            let mut value = || {
                let length = row.length()?;
                Some(String::from_utf8_lossy(&row.bytes(length as usize)).into_owned())
            };
            answer.rows.push((0..columns).map(|_| value()).collect());
        }
    }
}

#[async_trait]
impl Protocol for MySql {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        let (address, host) = (self.0.address(node, PORT), self.0.endpoints.host(node));
        let mut connection = Connection::open(address, &host, &self.0.login).await?;
        // Without autocommit, the response to a single write would not mean that the write is committed.
        let mut settings = vec!["SET autocommit = 1".to_owned()];
        let isolation = self.0.option("isolation").replace('-', " ");
        if !isolation.is_empty() {
            settings.push(format!("SET SESSION TRANSACTION ISOLATION LEVEL {isolation}"));
        }
        let waits = self.0.option("sync-wait");
        if !waits.is_empty() {
            settings.push(format!("SET SESSION wsrep_sync_wait = {waits}"));
        }
        for setting in settings {
            sql::must(&mut connection, &setting).await?;
        }
        Ok(connection)
    }

    async fn set_up(&self, connection: &mut Connection) -> Result<(), attempts::Failure> {
        match sql::set_up(connection, &self.0).await {
            Err(error) if connection.refusal == Some(NOT_READY) => Err(attempts::not_yet(error)),
            result => Ok(result?),
        }
    }

    fn has_idempotent_set_up(&self) -> bool {
        sql::has_idempotent_set_up::<Connection>(&self.0)
    }

    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        sql::clean_up(connection, &self.0).await
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        sql::perform(connection, &self.0, op).await
    }

    fn is_usable(&self, connection: &Connection) -> bool {
        !connection.is_discarded
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use squall_workloads::Type;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::declared::Declared;
    use super::*;

    /// The outcome of a cas with this statement, if the server sends these packets and then accepts a rollback.
    async fn outcome(statement: &str, packets: &[&[u8]]) -> Type {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        for packet in packets.iter().chain([&&b"\0\0"[..]]) {
            server.write_all(&framed(1, packet)).await.unwrap();
        }
        let sql = serde_json::from_value(json!({ "register": { "cas": statement } })).unwrap();
        let declared = Declared { sql, ..Declared::default() }.into();
        let protocol = MySql(Purpose { op_set: "register".to_owned(), declared, ..Purpose::default() });
        let stream = BufReader::new(Stream::Plain(stream));
        let mut client =
            Connecting::over(protocol, Connection { stream, is_discarded: false, refusal: None });
        client.invoke(&Op::new("cas").value(json!([1, [2, 3]]))).await.unwrap().kind
    }

    /// Regression: a committed `CALL`, and error 3101, were recorded as `fail`.
    #[tokio::test]
    async fn a_cas_fails_only_if_the_answer_proves_it() {
        let (deadlock, rollback) = (b"\xff\xbd\x04#40001", b"\xff\x1d\x0c#40000");
        let cases: [(&str, &[&[u8]], Type); 9] = [
            ("/* a */ UPDATE t", &[b"\0\0"], Type::Fail),
            ("UPDATE t", &[b"\0\x01"], Type::Ok),
            ("UPDATE t", &[deadlock], Type::Fail),
            ("UPDATE t", &[rollback], Type::Info),
            ("CALL p()", &[b"\0\0"], Type::Info),
            ("CALL p()", &[deadlock], Type::Info),
            ("SELECT f()", &[b"\x01", b"v", b"\xfe", b"\x010", b"\xfe"], Type::Fail),
            ("INSERT t RETURNING v", &[b"\x01", b"v", b"\xfe", b"\x010", b"\xfe"], Type::Ok),
            // A number of columns that would take all memory.
            ("SELECT f()", &[b"\xfe\0\0\0\0\0\0\0\x01", b"\xfe", b"\x010"], Type::Info),
        ];
        for (statement, packets, kind) in cases {
            assert_eq!(outcome(statement, packets).await, kind, "{statement}: {packets:?}");
        }
    }
}
