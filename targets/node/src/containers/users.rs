//! Determines the user that an image's program runs as.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::image::Image;
use super::owners::Owners;
use super::paths::resolve;

#[derive(Debug, PartialEq, Eq)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    /// The groups that list the user as a member. A group that is given with the user replaces them.
    pub groups: Vec<u32>,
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
        let is_member = |line: &Vec<String>| {
            line.get(3)
                .zip(entry.first())
                .is_some_and(|(members, name)| members.split(',').any(|it| it == name))
        };
        let listing = self.table("/etc/group").into_iter().filter(|line| group.is_none() && is_member(line));
        let groups = listing.filter_map(|line| number(&line, 2)).collect();
        Ok(Account { uid, gid, groups, home: entry.get(5).cloned().unwrap_or_else(|| "/".to_owned()) })
    }

    /// The id of a group, by name or number.
    pub fn group(&self, group: &str) -> Result<u32> {
        let listed = self.entry("/etc/group", group).get(2).and_then(|id| id.parse().ok());
        listed.or(group.parse().ok()).with_context(|| format!("the image has no group {group}"))
    }

    /// In the cell: where a path of the image is, with its owner.
    pub fn path(&self, path: &Path) -> Result<PathBuf> {
        Ok(resolve(&Owners::applied(&self.root)?, path)?)
    }

    /// The fields of the line with this name or id in the image's passwd or group file; empty if there is none.
    fn entry(&self, file: &str, wanted: &str) -> Vec<String> {
        let is_wanted =
            |fields: &Vec<String>| fields.len() > 2 && (fields[0] == wanted || fields[2] == wanted);
        self.table(file).into_iter().find(is_wanted).unwrap_or_default()
    }

    fn table(&self, file: &str) -> Vec<Vec<String>> {
        let text = resolve(&self.root, file.as_ref()).and_then(fs::read_to_string).unwrap_or_default();
        text.lines().map(|line| line.split(':').map(str::to_owned).collect()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_looked_up_in_the_image() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("etc")).unwrap();
        let write = |name: &str, text: &str| fs::write(root.path().join(name), text).unwrap();
        write("etc/passwd", "db:x:70:71::/home/db:/bin/sh\n");
        write("etc/group", "staff:x:50:web,db\n");
        let image = Image { root: root.path().to_owned(), ..Image::default() };
        let ids = |user| image.account(user).ok().map(|it| (it.uid, it.gid));
        let expected = [Some((0, 0)), Some((70, 71)), Some((70, 50)), Some((5, 6)), None, None];
        assert_eq!(["", "db", "70:staff", "5:6", "postgres", "db:db"].map(ids), expected);
        assert_eq!(
            ["70", "db:71", ""].map(|user| image.account(user).unwrap().groups),
            [vec![50], vec![], vec![]]
        );
    }
}
