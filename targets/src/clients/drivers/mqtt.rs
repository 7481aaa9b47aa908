//! The MQTT 3.1.1 client. A topic's retained message is the value of a register.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use async_trait::async_trait;
use serde_json::{Value, json};
use squall_workloads::{Client, Completion, Node, Op};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

use super::Purpose;
use super::connecting::{Connecting, Protocol};
use crate::clients::attempts;
use crate::clients::messages::next_bytes;
use crate::clients::stream::Stream;
use crate::clients::timeouts::Timeouts;

pub(super) const PORT: u16 = 1883;
pub(super) const OP_SETS: &[&str] = &["register"];

/// Packet types, including their flags.
const CONNECT: u8 = 0x10;
const CONNACK: u8 = 0x20;
/// QoS 1, retained.
const PUBLISH: u8 = 0x33;
/// QoS 0, not retained.
const PUBLISH_PLAIN: u8 = 0x30;
const PUBACK: u8 = 0x40;
const SUBSCRIBE: u8 = 0x82;
const SUBACK: u8 = 0x90;
const UNSUBSCRIBE: u8 = 0xa2;
const UNSUBACK: u8 = 0xb0;

/// The flag that marks a delivered message as retained.
const RETAINED: u8 = 1;

/// The packet id. It is constant, because only one packet is in flight at a time.
const NUMBER: [u8; 2] = [0, 1];

pub(super) fn client(purpose: Purpose) -> Result<Box<dyn Client>> {
    Ok(Box::new(Connecting::new(Mqtt(purpose))))
}

struct Mqtt(Purpose);

struct Connection(BufReader<Stream>);

fn text(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

impl Connection {
    async fn send(&mut self, kind: u8, body: &[u8]) -> Result<()> {
        let mut packet = vec![kind];
        let mut left = body.len();
        loop {
            // Seven bits per byte, lowest first. The top bit is set if more bytes follow.
            packet.push((left % 128) as u8 | if left >= 128 { 128 } else { 0 });
            left /= 128;
            if left == 0 {
                break;
            }
        }
        packet.extend(body);
        Ok(self.0.write_all(&packet).await?)
    }

    async fn packet(&mut self) -> Result<(u8, Vec<u8>)> {
        let kind = self.0.read_u8().await?;
        let (mut length, mut shift) = (0, 0);
        loop {
            let byte = self.0.read_u8().await?;
            length |= usize::from(byte & 127) << shift;
            shift += 7;
            ensure!(shift <= 28, "invalid MQTT packet length");
            if byte < 128 {
                break;
            }
        }
        Ok((kind, next_bytes(&mut self.0, length).await?))
    }

    /// Waits for a packet of this kind, and returns its body. Messages that arrive are added to the list.
    async fn until(&mut self, wanted: u8, messages: &mut Vec<Message>) -> Result<Vec<u8>> {
        loop {
            let (kind, body) = self.packet().await?;
            if kind & 0xf0 == PUBLISH_PLAIN {
                messages.push(Message::parse(kind, &body));
            }
            if kind == wanted {
                return Ok(body);
            }
        }
    }

    /// The retained messages of the topics that match `filter`. `topic` must be one of those topics.
    ///
    /// MQTT does not signal the absence of a retained message. But the messages of one topic arrive in order (section
    /// 4.6), so this publishes a marker after subscribing and collects the messages that precede it.
    async fn retained(&mut self, filter: &str, topic: &str) -> Result<Vec<Message>> {
        static MARKERS: AtomicU64 = AtomicU64::new(0);
        let marker = format!("marker-{}-{}", std::process::id(), MARKERS.fetch_add(1, Ordering::Relaxed));
        let mut messages = Vec::new();
        self.send(SUBSCRIBE, &[&NUMBER[..], &text(filter), &[0]].concat()).await?;
        let granted = self.until(SUBACK, &mut messages).await?;
        ensure!(granted.last() == Some(&0), "the broker refuses a subscription to {filter}");
        self.send(PUBLISH_PLAIN, &[&text(topic)[..], marker.as_bytes()].concat()).await?;
        while messages.last().is_none_or(|message| message.payload != marker.as_bytes()) {
            self.until(PUBLISH_PLAIN, &mut messages).await?;
        }
        self.send(UNSUBSCRIBE, &[&NUMBER[..], &text(filter)].concat()).await?;
        self.until(UNSUBACK, &mut Vec::new()).await?;
        messages.retain(|message| message.is_retained);
        Ok(messages)
    }

    /// Publishes a retained message, which replaces the previous one. An empty payload clears the retained message.
    async fn retain(&mut self, topic: &str, payload: &[u8]) -> Result<()> {
        self.send(PUBLISH, &[&text(topic)[..], &NUMBER, payload].concat()).await?;
        self.until(PUBACK, &mut Vec::new()).await.map(drop)
    }
}

/// A message that the broker has sent.
struct Message {
    topic: Vec<u8>,
    payload: Vec<u8>,
    is_retained: bool,
}

impl Message {
    fn parse(kind: u8, body: &[u8]) -> Message {
        let length = body.get(..2).map_or(0, |length| u16::from_be_bytes([length[0], length[1]]));
        let (topic, payload) = body.split_at(body.len().min(2 + usize::from(length)));
        let topic = topic.get(2..).unwrap_or_default().to_vec();
        Message { topic, payload: payload.to_vec(), is_retained: kind & RETAINED != 0 }
    }
}

#[async_trait]
impl Protocol for Mqtt {
    type Connection = Connection;

    fn timeouts(&self) -> Timeouts {
        self.0.timeouts
    }

    async fn connect(&self, node: &Node) -> Result<Connection> {
        static OPENED: AtomicU64 = AtomicU64::new(0);
        let mut connection = Connection(BufReader::new(self.0.connect(node, PORT).await?));
        let name = format!("squall-{}-{}", std::process::id(), OPENED.fetch_add(1, Ordering::Relaxed));
        // Protocol level 4, clean session, no keep-alive, then the client id.
        let mut hello = [text("MQTT"), vec![4, 2, 0, 0], text(&name)].concat();
        let flags = text("MQTT").len() + 1;
        let login = &self.0.login;
        for (said, flag) in [(&login.user, 0x80), (&login.password, 0x40)] {
            if let Some(said) = said {
                hello[flags] |= flag;
                hello.extend(text(said));
            }
        }
        connection.send(CONNECT, &hello).await?;
        let (kind, body) = connection.packet().await?;
        match (kind, body.get(1)) {
            (CONNACK, Some(0)) => {}
            (CONNACK, Some(4 | 5)) => bail!("the broker rejected the user name or password"),
            _ => bail!("refused by the broker: {body:?}"),
        }
        Ok(connection)
    }

    /// Checks that a retained message can be published and read back. A broker may acknowledge a message that the user
    /// is not allowed to publish, and then drop it (MQTT-3.3.5-2).
    async fn set_up(&self, connection: &mut Connection) -> Result<(), attempts::Failure> {
        let topic = self.0.key("probe");
        connection.retain(&topic, b"1").await?;
        let found = timeout(Timeouts::default().answer, connection.retained(&topic, &topic))
            .await
            .unwrap_or(Ok(Vec::new()))?;
        found.first().context(
            "the broker did not return a retained message: it must retain messages, and let this user publish and \
             subscribe below squall/",
        )?;
        Ok(connection.retain(&topic, b"").await?)
    }

    async fn clean_up(&self, connection: &mut Connection) -> Result<bool> {
        let own = self.0.prefix();
        for message in connection.retained(&format!("{own}#"), &self.0.key("probe")).await? {
            let topic = String::from_utf8(message.topic)?;
            ensure!(topic.starts_with(&own), "the broker sent {topic}, which was not subscribed to");
            connection.retain(&topic, b"").await?;
        }
        Ok(true)
    }

    async fn perform(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        let Some([key, value]) = op.value.as_array().map(Vec::as_slice) else {
            bail!("the MQTT client does not support {op}")
        };
        let topic = self.0.key_of(key);
        match &*op.f {
            "read" => {
                let found = connection.retained(&topic, &topic).await?;
                let value: Value = match found.last() {
                    Some(message) => serde_json::from_slice(&message.payload)?,
                    None => Value::Null,
                };
                Ok(Completion::value(json!([key, value])))
            }
            "write" => {
                connection.retain(&topic, value.to_string().as_bytes()).await?;
                Ok(Completion::ok())
            }
            _ => Ok(Completion::fail("MQTT has no compare-and-set")),
        }
    }
}
