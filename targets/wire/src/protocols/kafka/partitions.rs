//! The requests of Kafka that list topics and their partitions, and the responses to them, in all versions.

use super::fields::{Reader, Writer};
use crate::input::{Input, Parsed};
use crate::servers::Servers;

/// The length of a topic's id.
const ID: usize = 16;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Api {
    Produce,
    Fetch,
    OffsetCommit,
}

/// One version of an API.
#[derive(Clone, Copy)]
pub(super) struct Format {
    pub(super) api: Api,
    pub(super) version: usize,
}

impl Format {
    fn is_flexible(self) -> bool {
        match self.api {
            Api::Produce => self.version >= 9,
            Api::Fetch => self.version >= 12,
            Api::OffsetCommit => self.version >= 8,
        }
    }

    /// Whether topics have ids in place of their names.
    fn has_ids(self) -> bool {
        self.version >= if self.api == Api::OffsetCommit { 10 } else { 13 }
    }

    /// Whether its response can be written. Newer versions may have further fields.
    fn can_answer(self) -> bool {
        match self.api {
            Api::Produce => self.version <= 13,
            Api::Fetch => false,
            Api::OffsetCommit => self.version <= 10,
        }
    }

    /// The length of a field that exists from this version on.
    fn since(self, version: usize, length: usize) -> usize {
        if self.version >= version { length } else { 0 }
    }

    fn topic<'a>(self, reader: &mut Reader<'a>) -> Parsed<&'a [u8]> {
        if self.has_ids() { reader.bytes(ID) } else { reader.string() }
    }

    /// Passes over the fields of a request's partition that follow its number.
    fn skip_partition(self, reader: &mut Reader) -> Parsed<()> {
        match self.api {
            Api::Produce => reader.skip_array(1)?,
            // The two epochs, the log's start, the offset and the limit.
            Api::Fetch => reader.skip(self.since(9, 4) + self.since(12, 4) + self.since(5, 8) + 12),
            Api::OffsetCommit => {
                // The offset, the leader's epoch, a timestamp and the metadata.
                reader.skip(8 + self.since(6, 4) + if self.version == 1 { 8 } else { 0 });
                reader.string()?;
            }
        }
        reader.tags()
    }

    /// The error code of the first partition in a response to Produce or OffsetCommit.
    pub(super) fn error_code(self, response: Input) -> Parsed<i64> {
        let mut reader = Reader { input: response, at: 8, is_flexible: self.is_flexible() };
        reader.tags()?;
        if self.api == Api::OffsetCommit {
            reader.skip(self.since(3, 4));
        }
        reader.count()?;
        self.topic(&mut reader)?;
        reader.count()?;
        reader.skip(4);
        reader.integer(2)
    }
}

/// A consumer in a group.
pub(super) struct Member {
    pub(super) group: Vec<u8>,
    pub(super) id: Vec<u8>,
}

struct Topic {
    /// Its name or its id.
    key: Vec<u8>,
    partitions: Vec<i64>,
}

/// A request, as far as it is visible.
pub(super) struct Request {
    pub(super) format: Format,
    pub(super) correlation: usize,
    /// The acknowledgements that Produce asks for. -1 stands for all replicas that are in sync.
    pub(super) acks: Option<i64>,
    /// The sender of OffsetCommit, unless it has assigned its partitions by itself.
    pub(super) member: Option<Member>,
    topics: Vec<Topic>,
    /// Whether `topics` has all partitions.
    is_complete: bool,
}

impl Request {
    /// `at` is the offset after the client id.
    pub(super) fn parse(format: Format, correlation: usize, input: Input, at: usize) -> Request {
        let mut request =
            Request { format, correlation, acks: None, member: None, topics: Vec::new(), is_complete: false };
        let mut reader = Reader { input, at, is_flexible: format.is_flexible() };
        request.is_complete =
            request.read_start(&mut reader).is_ok() && request.read_topics(&mut reader).is_ok();
        request
    }

    /// Reads the fields before the topics.
    fn read_start(&mut self, reader: &mut Reader) -> Parsed<()> {
        let (format, version) = (self.format, self.format.version);
        reader.tags()?;
        match format.api {
            Api::Produce => {
                if version >= 3 {
                    // The transactional id.
                    reader.string()?;
                }
                self.acks = Some(reader.integer(2)?);
                reader.skip(4);
            }
            Api::Fetch => {
                // The replica, three limits, the isolation level and the session.
                let replica = if version < 15 { 4 } else { 0 };
                reader.skip(replica + 8 + format.since(3, 4) + format.since(4, 1) + format.since(7, 8));
            }
            Api::OffsetCommit => {
                let group = reader.string()?.to_vec();
                if version >= 1 {
                    let (generation, id) = (reader.integer(4)?, reader.string()?.to_vec());
                    self.member = (generation >= 0 && !id.is_empty()).then_some(Member { group, id });
                }
                match version {
                    // The retention time.
                    2..=4 => reader.skip(8),
                    // The id of a static member.
                    7.. => _ = reader.string()?,
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn read_topics(&mut self, reader: &mut Reader) -> Parsed<()> {
        for topics_left in (0..reader.count()?).rev() {
            let at = self.topics.len();
            self.topics.push(Topic { key: self.format.topic(reader)?.to_vec(), partitions: Vec::new() });
            for partitions_left in (0..reader.count()?).rev() {
                self.topics[at].partitions.push(reader.integer(4)?);
                // The last records may be longer than the visible part of the request.
                if topics_left + partitions_left == 0 {
                    return Ok(());
                }
                self.format.skip_partition(reader)?;
            }
            reader.tags()?;
        }
        Ok(())
    }

    /// The names of its topics, as far as they are known.
    pub(super) fn names(&self, servers: &Servers) -> Vec<Vec<u8>> {
        let keys = self.topics.iter().map(|topic| &topic.key);
        if self.format.has_ids() {
            keys.filter_map(|id| servers.topic(id)).collect()
        } else {
            keys.cloned().collect()
        }
    }

    pub(super) fn can_be_refused(&self) -> bool {
        self.is_complete && self.format.can_answer() && !self.topics.is_empty()
    }

    /// The response that has this error code for every partition.
    pub(super) fn refusal(&self, code: i64) -> Vec<u8> {
        let Format { api, version } = self.format;
        let mut writer = Writer::response(self.correlation, self.format.is_flexible());
        // The throttle time comes first in one response, and last in the other.
        if api == Api::OffsetCommit && version >= 3 {
            writer.integer(0, 4);
        }
        writer.count(self.topics.len());
        for Topic { key, partitions } in &self.topics {
            if self.format.has_ids() {
                writer.bytes(key);
            } else {
                writer.string(key);
            }
            writer.count(partitions.len());
            for &partition in partitions {
                writer.integer(partition, 4);
                writer.integer(code, 2);
                if api == Api::Produce {
                    // The offset, the time and the log's start are all -1.
                    writer.bytes(&vec![0xff; 8 + self.format.since(2, 8) + self.format.since(5, 8)]);
                }
                if api == Api::Produce && version >= 8 {
                    // No single record is at fault, and there is no message.
                    writer.count(0);
                    writer.null();
                }
                writer.tags();
            }
            writer.tags();
        }
        if api == Api::Produce && version >= 1 {
            writer.integer(0, 4);
        }
        writer.finish()
    }
}

/// Learns the ids of the visible topics in a response to Metadata, of version 10 or later.
pub(super) fn learn_ids(response: Input, servers: &Servers) -> Parsed<()> {
    let mut reader = Reader { input: response, at: 8, is_flexible: true };
    reader.tags()?;
    // The throttle time.
    reader.skip(4);
    for _ in 0..reader.count()? {
        // A broker's id, host, port and rack.
        reader.skip(4);
        reader.string()?;
        reader.skip(4);
        reader.string()?;
        reader.tags()?;
    }
    // The ids of the cluster and of its controller.
    reader.string()?;
    reader.skip(4);
    for _ in 0..reader.count()? {
        let (code, name, id) = (reader.integer(2)?, reader.string()?, reader.bytes(ID)?);
        if code == 0 {
            servers.add_topic(id, name);
        }
        // Whether the topic is internal.
        reader.skip(1);
        for _ in 0..reader.count()? {
            // A partition's error, number, leader and epoch, and three lists of replicas.
            reader.skip(14);
            for _ in 0..3 {
                reader.skip_array(4)?;
            }
            reader.tags()?;
        }
        // The authorized operations.
        reader.skip(4);
        reader.tags()?;
    }
    Ok(())
}
