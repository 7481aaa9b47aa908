//! A connection to one MongoDB server: commands as `OP_MSG`, and authentication.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::ToSocketAddrs;

use super::bson;
use crate::clients::drivers::scram::{self, Scram};
use crate::clients::login::Login;
use crate::clients::stream::{self, Stream};

const OP_MSG: u32 = 2013;

/// The bytes before the document: length, request id, id of the answered request, opcode, flags and section kind.
const HEADER: usize = 21;

/// The server's `maxMessageSizeBytes`.
const MESSAGE_MAX: usize = 48_000_000;

/// The authentication database, which is also the default for commands without `$db`.
const ADMIN: &str = "admin";

/// A connection that is ready for a command.
pub(super) struct Wire(Stream);

/// The reply to a command.
pub(super) struct Reply(pub(super) Value);

impl Reply {
    /// The error in the reply, with its `code` and `errmsg`. A write has `ok: 1` even if it has an error.
    pub(super) fn error(&self) -> Option<&Value> {
        let of_command = (self.0["ok"].as_f64() != Some(1.0)).then_some(&self.0);
        of_command.or(self.0.pointer("/writeErrors/0")).or(self.0.get("writeConcernError"))
    }

    pub(super) fn code(&self) -> Option<i64> {
        self.error()?["code"].as_i64()
    }

    /// The error as a text.
    pub(super) fn reason(&self) -> Option<String> {
        self.error()
            .map(|error| format!("{} {}", error["code"], error["errmsg"].as_str().unwrap_or_default()))
    }

    /// The reply of a command that must succeed.
    pub(super) fn success(self) -> Result<Value> {
        self.reason().map_or(Ok(self.0), |reason| Err(anyhow::anyhow!(reason)))
    }
}

impl Wire {
    /// Connects to a server. With TLS, its certificate must be valid for `host`.
    pub(super) async fn open(address: impl ToSocketAddrs, host: &str, login: &Login) -> Result<Wire> {
        Ok(Wire(login.secure(stream::connect(address).await?, host).await?))
    }

    /// Sends a command, and waits for the reply. `name` is the field that the server expects first.
    pub(super) async fn call(&mut self, name: &str, command: &Value) -> Result<Reply> {
        let fields = command.as_object().context("a MongoDB command is a JSON object")?;
        let admin = json!(ADMIN);
        let database = (!fields.contains_key("$db")).then_some(("$db", &admin));
        let mut fields =
            Vec::from_iter(fields.iter().map(|(name, value)| (name.as_str(), value)).chain(database));
        fields.sort_by_key(|(field, _)| *field != name);
        let document = bson::encode(fields);
        let header = [(HEADER + document.len()) as u32, 1, 0, OP_MSG, 0].map(u32::to_le_bytes);
        self.0.write_all(&[header.as_flattened(), &[0], &document].concat()).await?;

        let mut header = [0; HEADER];
        self.0.read_exact(&mut header).await?;
        let word =
            |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        let length = word(0) as usize;
        ensure!(
            word(12) == OP_MSG && (HEADER..=MESSAGE_MAX).contains(&length),
            "the reply is not MongoDB's OP_MSG"
        );
        let mut document = vec![0; length - HEADER];
        self.0.read_exact(&mut document).await?;
        Ok(Reply(bson::decode(&document)?))
    }

    /// Authenticates by SCRAM-SHA-256, if there is a user.
    pub(super) async fn authenticate(&mut self, login: &Login) -> Result<()> {
        let Some(user) = &login.user else {
            ensure!(login.password.is_none(), "MongoDB has no default user: add -o user=NAME");
            return Ok(());
        };
        let payload = |reply: &Value| {
            let (_, bytes) = bson::as_binary(&reply["payload"]).context("the SCRAM reply has no payload")?;
            anyhow::Ok(String::from_utf8(bytes)?)
        };
        let mut scram = Scram::new(login.password(), scram::nonce()?).of_user(user);
        let start = json!({
            "saslStart": 1,
            "mechanism": "SCRAM-SHA-256",
            "payload": bson::binary(0, scram.first().as_bytes()),
            "options": { "skipEmptyExchange": true },
        });
        let challenge = self.call("saslStart", &start).await?.success()?;
        let proof = bson::binary(0, scram.client_final(&payload(&challenge)?)?.as_bytes());
        let conversation = json!({ "$numberInt": challenge["conversationId"].to_string() });
        let next = json!({ "saslContinue": 1, "conversationId": conversation, "payload": proof });
        scram.check(&payload(&self.call("saslContinue", &next).await?.success()?)?)
    }
}
