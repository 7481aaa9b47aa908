//! The owners of an image's files. An image is unpacked outside of the cell, where only one user may exist. The owners
//! are therefore noted, and applied in the cell to a second tree, which shares root's files with the first.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

use super::paths::remove;
use super::volumes::{copy_entry, set_attributes};
use crate::isolation::ids;

/// The name of the notes, beside the image's root.
const FILE: &str = "owners.json";

/// The bits of a mode that unpacking drops: setuid, setgid and sticky.
const SPECIAL: u32 = 0o7000;

/// The user, the group and the mode of each file that is not an ordinary one of root's, by its path in the image.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Owners(BTreeMap<String, [u32; 3]>);

impl Owners {
    pub(super) fn note(&mut self, path: &Path, header: &tar::Header) {
        // Some archives leave these fields blank.
        let [uid, gid] = [header.uid(), header.gid()].map(|id| id.unwrap_or(0) as u32);
        let (name, mode) = (path.to_string_lossy().into_owned(), header.mode().unwrap_or(0));
        let is_plain = (uid, gid, mode & SPECIAL) == (0, 0, 0);
        if is_plain {
            self.0.remove(&name)
        } else {
            self.0.insert(name, [uid, gid, mode])
        };
    }

    pub(super) fn save(&self, root: &Path) -> Result<()> {
        Ok(fs::write(root.with_file_name(FILE), serde_json::to_vec(self)?)?)
    }

    /// In the cell: the files of the unpacked image at `root` with their owners, if those exist here.
    pub(super) fn applied(root: &Path) -> Result<PathBuf> {
        if !ids::exist(0, 0) {
            return Ok(root.to_owned());
        }
        let [users, groups] = ids::maps().map(|map| map.last().map_or(0, |line| line[1]));
        let (place, scratch) =
            (root.with_file_name(format!("owned-{users}-{groups}")), root.with_file_name("owning"));
        if !place.exists() {
            let notes = File::open(root.with_file_name(FILE))?;
            notes.lock()?;
            if !place.exists() {
                let owners: Owners = serde_json::from_slice(&fs::read(root.with_file_name(FILE))?)?;
                remove(&scratch)?;
                owners
                    .mirror(root, &scratch, Path::new(""))
                    .context("giving an image's files their owners")?;
                fs::rename(&scratch, &place)?;
            }
        }
        Ok(place)
    }

    fn mirror(&self, from: &Path, to: &Path, name: &Path) -> Result<()> {
        let (found, noted) = (fs::symlink_metadata(from)?, self.0.get(&*name.to_string_lossy()));
        if !found.is_dir() && noted.is_none() && fs::hard_link(from, to).is_ok() {
            return Ok(());
        }
        copy_entry(from, to, &found, |entry| {
            self.mirror(&from.join(entry), &to.join(entry), &name.join(entry))
        })?;
        Ok(set_attributes(to, &found, noted.map(|it| [it[0], it[1]]), noted.map(|it| it[2]))?)
    }
}
