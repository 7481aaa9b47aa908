//! The keys of crash points.

pub(super) use squall_wire::names::normalized;
use squall_wire::names::replace_uuids;

/// The key that identifies a crash point: the call, the last two path components, and the 24-bit stack hash, if any.
pub(super) fn key(call: &str, file: &str, hash: Option<u32>) -> String {
    match hash {
        Some(hash) => format!("{call}:{}:{hash:06x}", tail(file)),
        None => format!("{call}:{}", tail(file)),
    }
}

/// The last two components of a path.
pub(super) fn tail(file: &str) -> &str {
    file.rmatch_indices('/').nth(1).map_or(file, |(at, _)| &file[at + 1..])
}

/// The current form of a key that an earlier version has printed, which kept those groups of a UUID that have no digit.
pub fn current_key(stored: &str) -> String {
    replace_uuids(stored, "N-N-N-N-N")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_key_with_a_part_of_a_uuid_gets_its_current_form() {
        assert_eq!(current_key("fsync:é/N-N-N-adfe-N.seg:03a9c2"), "fsync:é/N-N-N-N-N.seg:03a9c2");
        assert_eq!(current_key("fsync:wal/N-adfe-N.seg"), "fsync:wal/N-adfe-N.seg");
    }
}
