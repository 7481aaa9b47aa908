//! Determines the user that an image's program runs as.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::image::Image;
use super::paths::resolve;

/// The maximum number of bytes that are read from an entry point script.
const SCRIPT_MAX: u64 = 1 << 20;

#[derive(Debug, PartialEq, Eq)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    pub home: String,
}

impl Image {
    /// The account of `USER[:GROUP]`, by name or number.
    pub fn account(&self, user: &str) -> Result<Account> {
        let (user, group) = user.split_once(':').map_or((user, None), |(user, group)| (user, Some(group)));
        let user = if ["", "root"].contains(&user) { "0" } else { user };
        let entry = self.entry("/etc/passwd", user);
        let number = |entry: &[String], at: usize| entry.get(at)?.parse().ok();
        let uid = number(&entry, 2).or(user.parse().ok());
        let uid = uid.with_context(|| format!("the image has no user {user}"))?;
        let gid = match group {
            None => number(&entry, 3).unwrap_or(0),
            Some(group) => self.group(group)?,
        };
        Ok(Account { uid, gid, home: entry.get(5).cloned().unwrap_or_else(|| "/".to_owned()) })
    }

    /// The id of a group, by name or number.
    pub fn group(&self, group: &str) -> Result<u32> {
        let listed = self.entry("/etc/group", group).get(2).and_then(|id| id.parse().ok());
        listed.or(group.parse().ok()).with_context(|| format!("the image has no group {group}"))
    }

    /// Where a path of the image is on this machine.
    pub fn path(&self, path: &Path) -> Result<PathBuf> {
        Ok(resolve(&self.root, path)?)
    }

    /// The fields of the line with this name or id in the image's passwd or group file; empty if there is none.
    fn entry(&self, file: &str, wanted: &str) -> Vec<String> {
        let text = resolve(&self.root, file.as_ref()).and_then(fs::read_to_string).unwrap_or_default();
        let mut lines = text.lines().map(|line| Vec::from_iter(line.split(':').map(str::to_owned)));
        lines
            .find(|fields| fields.len() > 2 && (fields[0] == wanted || fields[2] == wanted))
            .unwrap_or_default()
    }

    /// The account that an entry point script switches to when it is started as root.
    ///
    /// When squall runs without root, its user namespace has only one user, so the switch would fail. Such scripts can
    /// also be started as that account directly, and then skip the switch.
    pub fn account_of_script(&self, program: &str, search_path: &str) -> Option<Account> {
        let mut files = search_path.split(':').map(|folder| Path::new(folder).join(program));
        let file = files.find_map(|file| File::open(resolve(&self.root, &file).ok()?).ok())?;
        let mut script = String::new();
        file.take(SCRIPT_MAX).read_to_string(&mut script).ok()?;
        users_in(&script).into_iter().find_map(|user| self.account(user).ok())
    }
}

/// Finds the users that a script switches to with `gosu`, `su-exec`, `setpriv` or `chroot`.
fn users_in(script: &str) -> Vec<&str> {
    let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words =
        lines.flat_map(|line| line.split([' ', '\t', '=', '"', '\''])).filter(|word| !word.is_empty());
    let words = Vec::from_iter(words);
    let changes =
        |word: &str| ["gosu", "su-exec", "--reuid", "--userspec"].iter().any(|it| word.ends_with(it));
    words.windows(2).filter(|pair| changes(pair[0])).map(|pair| pair[1]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_looked_up_in_the_image_and_found_in_its_entry_point() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("etc")).unwrap();
        let write = |name: &str, text: &str| fs::write(root.path().join(name), text).unwrap();
        write("etc/passwd", "db:x:70:71::/home/db:/bin/sh\n");
        write("etc/group", "staff:x:50:\n");
        let image = Image { root: root.path().to_owned(), ..Image::default() };
        let ids = |user| image.account(user).ok().map(|it| (it.uid, it.gid));
        let expected = [Some((0, 0)), Some((70, 71)), Some((70, 50)), Some((5, 6)), None, None];
        assert_eq!(["", "db", "70:staff", "5:6", "postgres", "db:db"].map(ids), expected);
        for (line, uid) in [
            ("exec gosu db \"$0\"", Some(70)),
            ("exec /sbin/su-exec 'db' x", Some(70)),
            ("setpriv --reuid=db --regid db", Some(70)),
            ("# exec gosu db", None),
            ("exec gosu $USER", None),
        ] {
            write("etc/start", line);
            assert_eq!(image.account_of_script("start", "/bin:/etc").map(|it| it.uid), uid, "{line}");
        }
    }
}
