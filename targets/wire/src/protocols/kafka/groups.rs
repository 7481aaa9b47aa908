//! The requests that concern a whole group of consumers.

use super::fields::{Reader, Writer};
use super::partitions::Member;
use crate::input::{Input, Parsed, valid};

const JOIN_GROUP: usize = 11;
const HEARTBEAT: usize = 12;
const LEAVE_GROUP: usize = 13;
const SYNC_GROUP: usize = 14;
const CONSUMER_GROUP_HEARTBEAT: usize = 68;

const NOT_COORDINATOR: i64 = 16;

/// A request for the committed offsets of one group.
pub(super) struct OffsetFetch {
    version: usize,
    pub(super) correlation: usize,
    pub(super) group: Vec<u8>,
}

impl OffsetFetch {
    pub(super) const KEY: usize = 9;

    /// `at` is the offset after the client id. Before version 2, a response has no error of the whole group.
    pub(super) fn parse(version: usize, correlation: usize, input: Input, at: usize) -> Parsed<OffsetFetch> {
        valid((2..=10).contains(&version))?;
        let mut reader = Reader { input, at, is_flexible: version >= 6 };
        reader.tags()?;
        if version >= 8 {
            valid(reader.count()? == 1)?;
        }
        Ok(OffsetFetch { version, correlation, group: reader.string()?.to_vec() })
    }

    /// The response of a broker that no longer coordinates the group. It lists no topics.
    pub(super) fn refusal(&self) -> Vec<u8> {
        let mut writer = Writer::response(self.correlation, self.version >= 6);
        if self.version >= 3 {
            // The throttle time.
            writer.integer(0, 4);
        }
        if self.version >= 8 {
            writer.count(1);
            writer.string(&self.group);
        }
        writer.count(0);
        writer.integer(NOT_COORDINATOR, 2);
        if self.version >= 8 {
            writer.tags();
        }
        writer.finish()
    }
}

/// The protocol by which consumers stay in their group.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Membership {
    Classic,
    /// That of KIP-848, with this version of its heartbeat.
    Consumer(usize),
}

impl Membership {
    /// The protocol to which a request belongs, if it is a known one.
    pub(super) fn of(key: usize, version: usize) -> Option<Membership> {
        match (key, version) {
            (JOIN_GROUP | HEARTBEAT | SYNC_GROUP, _) => Some(Membership::Classic),
            (CONSUMER_GROUP_HEARTBEAT, 0 | 1) => Some(Membership::Consumer(version)),
            _ => None,
        }
    }

    /// The request with which a member leaves, as it does at the end of its session.
    pub(super) fn leave(self, member: &Member, correlation: usize) -> Vec<u8> {
        let mut writer = match self {
            Membership::Classic => Writer::request(LEAVE_GROUP, 1, correlation, false),
            Membership::Consumer(version) => {
                Writer::request(CONSUMER_GROUP_HEARTBEAT, version, correlation, true)
            }
        };
        writer.string(&member.group);
        writer.string(&member.id);
        if let Membership::Consumer(version) = self {
            // The epoch -1 leaves. The instance, the rack and the time-out are unchanged.
            writer.integer(-1, 4);
            writer.null();
            writer.null();
            writer.integer(-1, 4);
            // So are the topics, their pattern from version 1 on, the assignor and the partitions.
            for _ in 0..3 + version {
                writer.null();
            }
        }
        writer.finish()
    }

    /// The error code in the response to that request.
    pub(super) fn error_code(self, response: Input) -> Parsed<i64> {
        let mut reader = Reader { input: response, at: 8, is_flexible: self != Membership::Classic };
        reader.tags()?;
        // The throttle time.
        reader.skip(4);
        reader.integer(2)
    }
}
