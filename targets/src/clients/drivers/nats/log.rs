//! Kafka-style logs on a stream: each key has a subject, and a message's stream sequence number is its offset.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use serde_json::{Map, Value, json};
use squall_workloads::{Completion, Op};

use super::{Connection, NO_MESSAGE, Nats, data, error, stored};

/// The maximum number of messages per log that one poll returns.
const BATCH_MAX: usize = 100;

/// A client's read positions. They are lost with the connection, and the next client starts from the beginning.
#[derive(Default)]
pub(super) struct Reader {
    assigned: Vec<Value>,
    /// The next offset to read, by key.
    next: BTreeMap<String, u64>,
}

impl Nats {
    pub(super) async fn perform_on_log(&self, connection: &mut Connection, op: &Op) -> Result<Completion> {
        match (&*op.f, op.value.as_array().map(Vec::as_slice)) {
            ("assign", Some(keys)) => {
                connection.reader.assigned = keys.to_vec();
                Ok(Completion::value(op.value.clone()))
            }
            ("poll", _) => {
                let mut polled = Map::new();
                for key in connection.reader.assigned.clone() {
                    let name = key.to_string();
                    let messages = self.poll(connection, &name).await?;
                    if !messages.is_empty() {
                        polled.insert(name, messages.into());
                    }
                }
                Ok(Completion::value(json!([["poll", polled]])))
            }
            ("send", Some([Value::Array(send)])) if send.len() == 3 => {
                let subject = self.subject(&send[1].to_string());
                let answer = connection.ask(&subject, "", &send[2].to_string()).await?;
                let mut completion = stored(&answer);
                if let Some(offset) = answer["seq"].as_u64().filter(|_| completion == Completion::ok()) {
                    completion.value = Some(json!([["send", send[1], [offset, send[2]]]]));
                }
                Ok(completion)
            }
            _ => bail!("the NATS client does not support {op}"),
        }
    }

    /// The messages of a log that this client has not read yet, with their offsets.
    async fn poll(&self, connection: &mut Connection, key: &str) -> Result<Vec<Value>> {
        let mut next = connection.reader.next.get(key).copied().unwrap_or(1);
        let mut messages = Vec::new();
        while messages.len() < BATCH_MAX {
            let asked = json!({"seq": next, "next_by_subj": self.subject(key)});
            let Some(answer) = self.ask_stream(connection, "MSG.GET", &asked.to_string()).await? else {
                break;
            };
            match &answer["message"] {
                Value::Null if error(&answer) == NO_MESSAGE => break,
                Value::Null => bail!("unexpected JetStream reply: {answer}"),
                message => {
                    let offset = message["seq"].as_u64().context("missing sequence number")?;
                    messages.push(json!([offset, data(message)?]));
                    next = offset.checked_add(1).context("invalid sequence number")?;
                }
            }
        }
        connection.reader.next.insert(key.to_owned(), next);
        Ok(messages)
    }
}
