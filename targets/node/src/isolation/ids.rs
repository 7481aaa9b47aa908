//! The users and groups that exist in the cell: all of root's, those that `/etc/subuid` lends to a user, or only one.

use std::fs;
use std::io::{self, PipeWriter, Read as _, Write as _};
use std::process::{Command, exit};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, Pid, User, getegid, geteuid, getpid};

use crate::procfs::Process;
use crate::unavailable::Unavailable;
use crate::{programs, sys};

/// The highest id that usual images have, that of `nobody`.
const USUAL_MAX: u32 = 65_534;

/// For users and for groups: the map of a user namespace, the file of subordinate ids, and the program that applies it.
const KINDS: [(&str, &str, &str); 2] =
    [("uid_map", "/etc/subuid", "newuidmap"), ("gid_map", "/etc/subgid", "newgidmap")];

static ARE_WANTED: AtomicBool = AtomicBool::new(false);

/// Makes the next cell use subordinate ids, if there are any.
pub(crate) fn want_subordinate() {
    ARE_WANTED.store(true, Ordering::Relaxed);
}

/// The lines of the maps of users and of groups, each as the first id inside, the first outside, and their number.
pub(crate) fn maps() -> [Vec<[u32; 3]>; 2] {
    let line = |line: &str| Vec::from_iter(line.split_whitespace().flat_map(str::parse)).try_into().ok();
    KINDS.map(|(map, ..)| Process::own().read(map).unwrap_or_default().lines().filter_map(line).collect())
}

/// Whether the usual users and groups of images exist here, and also this user and this group.
pub(crate) fn exist(uid: u32, gid: u32) -> bool {
    let has =
        |map: &[[u32; 3]], id: u32| map.iter().any(|&[first, _, count]| id >= first && id - first < count);
    maps().iter().zip([uid, gid]).all(|(map, id)| has(map, id) && has(map, USUAL_MAX))
        && Process::own().read("setgroups").is_ok_and(|text| text.trim() == "allow")
}

/// The user and the group that started squall, which are root inside the cell.
pub(crate) fn outer() -> [u32; 2] {
    let of = |map: Vec<[u32; 3]>, own| {
        map.iter().find(|line| line[0] == own && line[2] == 1).map_or(own, |line| line[1])
    };
    let [users, groups] = maps();
    [of(users, geteuid().as_raw()), of(groups, getegid().as_raw())]
}

/// Outside of the cell: says where the users of containers come from.
///
/// # Errors
/// They can only be imitated.
pub fn probe() -> Result<&'static str, Unavailable> {
    if geteuid().is_root() && exist(0, 0) {
        return Ok("all, since this user is root");
    }
    subordinate().map(|_| "the ranges in /etc/subuid and /etc/subgid")
}

/// The first id and the length of this user's subordinate users and groups.
fn subordinate() -> Result<[[u32; 2]; 2], Unavailable> {
    let uid = geteuid().to_string();
    let name = User::from_uid(geteuid()).ok().flatten().map_or(uid.clone(), |user| user.name);
    let [users, groups] = KINDS.map(|(_, file, program)| {
        let range = range_in(&fs::read_to_string(file).unwrap_or_default(), [&name, &uid]).ok_or_else(|| {
            let remedy = format!(
                "install uidmap, and add unused ranges: sudo usermod -v 200000-265535 -w 200000-265535 {name}"
            );
            Unavailable::new(format!("{file} has no range of 65536 ids for {name}"), remedy)
        })?;
        let found = programs::find_in(&std::env::var("PATH").unwrap_or_default(), program);
        found
            .map(|_| range)
            .ok_or_else(|| Unavailable::new(format!("{program} is missing"), "install uidmap"))
    });
    Ok([users?, groups?])
}

fn range_in(text: &str, user: [&str; 2]) -> Option<[u32; 2]> {
    let ranges = text.lines().filter_map(|line| match Vec::from_iter(line.trim().split(':'))[..] {
        [owner, first, count] if user.contains(&owner) => Some([first.parse().ok()?, count.parse().ok()?]),
        _ => None,
    });
    ranges.filter(|[_, count]| *count >= USUAL_MAX).max_by_key(|[_, count]| *count)
}

/// A process that stays outside of a new user namespace, since only such a process can give it subordinate ids.
pub(super) struct Mapper(Pid, PipeWriter);

impl Mapper {
    /// `None` unless subordinate ids are wanted and available. The caller must have one thread.
    pub(super) fn start() -> io::Result<Option<Mapper>> {
        let Some(Ok(ranges)) = ARE_WANTED.load(Ordering::Relaxed).then(subordinate) else { return Ok(None) };
        let (pid, (mut reader, writer)) = (getpid(), io::pipe()?);
        if let ForkResult::Parent { child } = sys::fork_single_threaded()? {
            return Ok(Some(Mapper(child, writer)));
        }
        drop(writer);
        if reader.read_exact(&mut [0]).is_ok() {
            let own = [geteuid().as_raw(), getegid().as_raw()];
            for (((.., program), [first, count]), own) in KINDS.into_iter().zip(ranges).zip(own) {
                // The program reports its failure, and the cell then has one user.
                let _ = Command::new(program)
                    .args(format!("{pid} 0 {own} 1 1 {first} {count}").split(' '))
                    .status();
            }
        }
        exit(0)
    }

    /// Maps the ids into the namespace that the caller has made meanwhile.
    pub(super) fn map(mut self) -> io::Result<()> {
        self.1.write_all(&[1])?;
        Ok(waitpid(self.0, None).map(drop)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_found_by_name_or_number_if_it_is_large_enough() {
        let text = "# comment\nci:100000:1000\n1001:200000:65536\nweb:300000:x\n";
        assert_eq!(range_in(text, ["ci", "1001"]), Some([200_000, 65_536]));
        assert_eq!([["ci", "7"], ["web", "8"]].map(|user| range_in(text, user)), [None, None]);
    }
}
