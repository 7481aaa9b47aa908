//! Removes a consumer from its group, as the end of its session does.

use super::fields::{Reader, Writer};
use super::partitions::Member;
use crate::input::{Input, Parsed};

const JOIN_GROUP: usize = 11;
const HEARTBEAT: usize = 12;
const LEAVE_GROUP: usize = 13;
const SYNC_GROUP: usize = 14;
const CONSUMER_GROUP_HEARTBEAT: usize = 68;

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

    /// The request with which a member leaves.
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
