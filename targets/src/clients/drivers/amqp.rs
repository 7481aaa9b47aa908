//! The RabbitMQ client (AMQP 0-9-1). Messages are published with confirms, and acknowledged after they are received. A
//! lock is a queue with one message, which the lock's holder has received but not acknowledged.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use serde_json::Value;
use squall_workloads::{Client, Completion, Node, Op, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};

use super::Purpose;
use super::connecting::{Connecting, Protocol};
use crate::clients::attempts;
use crate::clients::login::Login;
use crate::clients::messages::next_bytes;
use crate::clients::stream::Stream;
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 5672;
pub(super) const OP_SETS: &[&str] = &["queue", "mutex"];

/// Frame types, and the frame-end byte.
const METHOD: u8 = 1;
const HEADER: u8 = 2;
const BODY: u8 = 3;
const END: u8 = 0xce;

/// An AMQP class id and method id.
type Method = (u16, u16);
const START: Method = (10, 10);
const START_OK: Method = (10, 11);
const TUNE: Method = (10, 30);
const TUNE_OK: Method = (10, 31);
const OPEN: Method = (10, 40);
const OPEN_OK: Method = (10, 41);
const CLOSE: Method = (10, 50);
const CHANNEL_OPEN: Method = (20, 10);
const CHANNEL_OPEN_OK: Method = (20, 11);
const CHANNEL_CLOSE: Method = (20, 40);
const DECLARE: Method = (50, 10);
const DECLARE_OK: Method = (50, 11);
const DELETE: Method = (50, 40);
const DELETE_OK: Method = (50, 41);
const PUBLISH: Method = (60, 40);
const QOS: Method = (60, 10);
const QOS_OK: Method = (60, 11);
const RETURN: Method = (60, 50);
const GET: Method = (60, 70);
const GET_OK: Method = (60, 71);
const GET_EMPTY: Method = (60, 72);
const ACK: Method = (60, 80);
const REJECT: Method = (60, 90);
const NACK: Method = (60, 120);
const CONFIRM: Method = (85, 10);
const CONFIRM_OK: Method = (85, 11);

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(RabbitMq { purpose, attempts: 0.into(), lock: OnceLock::new() })))
}

struct RabbitMq {
    purpose: Purpose,
    /// Each attempt of the set-up publishes its number as the lock's message.
    attempts: AtomicU64,
    /// The first such message that was confirmed. The others are discarded, or there would be several locks.
    lock: OnceLock<Value>,
}

/// A connection with one channel, number 1.
struct Connection {
    stream: BufReader<Stream>,
    /// The delivery tag of the lock's message, while this client holds the lock.
    held: Option<Tag>,
}

/// A delivery tag, which identifies a delivery on its channel.
type Tag = Vec<u8>;

fn short(text: &str) -> Vec<u8> {
    [&[text.len() as u8], text.as_bytes()].concat()
}

fn long(text: &[u8]) -> Vec<u8> {
    [&(text.len() as u32).to_be_bytes(), text].concat()
}

impl Connection {
    async fn open(stream: Stream, login: &Login) -> Result<Connection> {
        let mut connection = Connection { stream: BufReader::new(stream), held: None };
        connection.stream.write_all(b"AMQP\0\0\x09\x01").await?;
        connection.await_one(&[START]).await?;
        let password = login.password.as_deref().unwrap_or("guest");
        let who = format!("\0{}\0{password}", login.user_or("guest"));
        let hello = [long(&[]), short("PLAIN"), long(who.as_bytes()), short("en_US")].concat();
        connection.call(0, START_OK, &hello, TUNE).await?;
        // One channel, frames of 128 KiB, no heartbeats.
        connection.send(0, TUNE_OK, &[&[0, 1][..], &131_072_u32.to_be_bytes(), &[0; 2]].concat()).await?;
        let vhost = login.vhost.as_deref().unwrap_or("/");
        ensure!(vhost.len() <= u8::MAX.into(), "the name of a virtual host has at most 255 bytes");
        connection.call(0, OPEN, &[short(vhost), vec![0, 0]].concat(), OPEN_OK).await?;
        connection.call(1, CHANNEL_OPEN, &[0], CHANNEL_OPEN_OK).await?;
        connection.call(1, CONFIRM, &[0], CONFIRM_OK).await?;
        Ok(connection)
    }

    async fn frame(&mut self, kind: u8, channel: u16, payload: &[u8]) -> Result<()> {
        let frame = [&[kind][..], &channel.to_be_bytes(), &long(payload), &[END]].concat();
        Ok(self.stream.write_all(&frame).await?)
    }

    async fn send(&mut self, channel: u16, (class, method): Method, arguments: &[u8]) -> Result<()> {
        let payload = [&class.to_be_bytes()[..], &method.to_be_bytes(), arguments].concat();
        self.frame(METHOD, channel, &payload).await
    }

    async fn read_frame(&mut self) -> Result<(u8, Vec<u8>)> {
        let kind = self.stream.read_u8().await?;
        self.stream.read_u16().await?;
        let length = self.stream.read_u32().await? as usize;
        let mut payload = next_bytes(&mut self.stream, length + 1).await?;
        ensure!(payload.pop() == Some(END), "missing AMQP frame-end byte");
        Ok((kind, payload))
    }

    /// Waits for one of these methods and returns its arguments. If the server closes instead, its reason is the error.
    async fn await_one(&mut self, wanted: &[Method]) -> Result<(Method, Vec<u8>)> {
        loop {
            let (kind, payload) = self.read_frame().await?;
            let [a, b, c, d, arguments @ ..] = payload.as_slice() else { continue };
            let method = (u16::from_be_bytes([*a, *b]), u16::from_be_bytes([*c, *d]));
            match method {
                _ if kind != METHOD => {}
                CLOSE | CHANNEL_CLOSE => {
                    let length = arguments.get(2).copied().unwrap_or(0).into();
                    let why = arguments.iter().skip(3).take(length).copied().collect();
                    bail!("{}", String::from_utf8(why)?)
                }
                method if wanted.contains(&method) => return Ok((method, arguments.to_vec())),
                _ => {}
            }
        }
    }

    async fn call(&mut self, channel: u16, method: Method, arguments: &[u8], answer: Method) -> Result<()> {
        self.send(channel, method, arguments).await?;
        self.await_one(&[answer]).await.map(drop)
    }

    async fn publish(&mut self, queue: &str, text: &[u8]) -> Result<Completion> {
        // Publish to the named queue with the mandatory flag, so the message is returned if the queue does not exist.
        self.send(1, PUBLISH, &[&[0, 0, 0][..], &short(queue), &[1]].concat()).await?;
        // A durable message.
        let length = (text.len() as u64).to_be_bytes();
        self.frame(HEADER, 1, &[&60_u16.to_be_bytes()[..], &[0, 0], &length, &[0x10, 0], &[2]].concat())
            .await?;
        self.frame(BODY, 1, text).await?;
        let (answer, _) = self.await_one(&[ACK, NACK, RETURN]).await?;
        Ok(match answer {
            ACK => Completion::ok(),
            RETURN => {
                // The broker also sends a publisher confirm for a returned message, so consume it.
                self.await_one(&[ACK, NACK]).await?;
                Completion::fail("there is no such queue")
            }
            _ => Completion::info("not confirmed"),
        })
    }

    /// Gets the next message and its delivery tag; `None` if the queue is empty.
    async fn get(&mut self, queue: &str) -> Result<Option<(Tag, Value)>> {
        self.send(1, GET, &[&[0, 0][..], &short(queue), &[0]].concat()).await?;
        let (answer, arguments) = self.await_one(&[GET_OK, GET_EMPTY]).await?;
        if answer == GET_EMPTY {
            return Ok(None);
        }
        let (_, header) = self.read_frame().await?;
        let length = header.get(4..12).and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes);
        let mut body = Vec::new();
        while (body.len() as u64) < length.context("truncated AMQP content header")? {
            body.extend(self.read_frame().await?.1);
        }
        let tag = arguments.get(..8).context("missing AMQP delivery tag")?;
        Ok(Some((tag.to_vec(), serde_json::from_slice(&body)?)))
    }

    /// Gets and acknowledges the next message; null if the queue is empty.
    async fn take(&mut self, queue: &str) -> Result<Value> {
        let Some((tag, value)) = self.get(queue).await? else { return Ok(Value::Null) };
        // If the ack is lost, the message is redelivered, but this dequeue has still succeeded.
        let _ = self.send(1, ACK, &[&tag[..], &[0]].concat()).await;
        Ok(value)
    }

    async fn acquire(&mut self, queue: &str, lock: Option<&Value>) -> Result<Completion> {
        while let Some((tag, message)) = self.get(queue).await? {
            if lock.is_none_or(|lock| *lock == message) {
                self.held = Some(tag);
                return Ok(Completion::ok());
            }
            self.send(1, ACK, &[&tag[..], &[0]].concat()).await?;
        }
        Ok(Completion::fail("held"))
    }

    /// Requeues the lock's message. A reject has no reply, so a following `basic.qos` serves as a barrier.
    async fn release(&mut self) -> Result<Completion> {
        let Some(tag) = self.held.take() else { return Ok(Completion::fail("not held")) };
        const REQUEUE: u8 = 1;
        self.send(1, REJECT, &[&tag[..], &[REQUEUE]].concat()).await?;
        self.call(1, QOS, &[0; 7], QOS_OK).await?;
        Ok(Completion::ok())
    }
}

impl RabbitMq {
    fn queue(&self) -> String {
        self.purpose.key(&self.purpose.op_set)
    }
}

#[async_trait]
impl Protocol for RabbitMq {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.purpose.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        Connection::open(self.purpose.connect(node, PORT).await?, &self.purpose.login).await
    }

    async fn set_up(&self, connection: &mut Connection) -> Result<(), attempts::Failure> {
        let kind = if self.purpose.option("queue") == "mirrored" { "classic" } else { "quorum" };
        let mut arguments = [short("x-queue-type"), vec![b'S'], long(kind.as_bytes())].concat();
        if kind == "quorum" {
            // RabbitMQ 4 drops a message after 20 deliveries by default. Version 3 has no value for "no limit".
            arguments.extend([&short("x-delivery-limit")[..], b"I", &i32::MAX.to_be_bytes()].concat());
        }
        const DURABLE: u8 = 2;
        let declare = [&[0, 0][..], &short(&self.queue()), &[DURABLE], &long(&arguments)].concat();
        connection.call(1, DECLARE, &declare, DECLARE_OK).await?;
        if self.purpose.op_set == "mutex" {
            let number = self.attempts.fetch_add(1, Ordering::Relaxed);
            let published = connection.publish(&self.queue(), number.to_string().as_bytes()).await?;
            if published.kind != Type::Ok {
                return Err(anyhow::anyhow!("the lock cannot be created: {published:?}").into());
            }
            self.lock.get_or_init(|| number.into());
        }
        Ok(())
    }

    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        let delete = [&[0, 0][..], &short(&self.queue()), &[0]].concat();
        connection.call(1, DELETE, &delete, DELETE_OK).await.map(|()| true)
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        let queue = self.queue();
        match &*op.f {
            "enqueue" => connection.publish(&queue, op.value.to_string().as_bytes()).await,
            "dequeue" => Ok(Completion::value(connection.take(&queue).await?)),
            "acquire" => connection.acquire(&queue, self.lock.get()).await,
            "release" => connection.release().await,
            _ => bail!("rabbitmq's client does not support {op}"),
        }
    }

    /// A dequeue or acquire whose response is lost has no effect, because the broker redelivers the message.
    fn needs_answer(&self, op: &Op) -> bool {
        op.f == "dequeue" || op.f == "acquire"
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_connection_opens_the_virtual_host_of_the_login() {
        for (vhost, sent) in [(None, "/"), (Some("team/a"), "team/a")] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let stream = BufReader::new(Stream::Plain(listener.accept().await.unwrap().0));
            let mut server = Connection { stream, held: None };
            for method in [START, TUNE, OPEN_OK, CHANNEL_OPEN_OK, CONFIRM_OK] {
                server.send(0, method, &[]).await.unwrap();
            }
            let login = Login { vhost: vhost.map(str::to_owned), ..Login::default() };
            let _open = Connection::open(Stream::Plain(client), &login).await.unwrap();
            server.stream.read_exact(&mut [0; 8]).await.unwrap();
            let (_, arguments) = server.await_one(&[OPEN]).await.unwrap();
            assert_eq!(arguments, [short(sent), vec![0, 0]].concat());
        }
    }
}
