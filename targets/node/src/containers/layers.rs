//! Applies an image's layer to a folder. All files belong to the current user, and none is setuid: see [`Owners`].

use std::collections::HashSet;
use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use tar::{Entry, EntryType};

use super::owners::Owners;
use super::paths::{make_folders, normalized, remove, resolve};

/// A file `.wh.NAME` deletes `NAME` of the lower layers.
const WHITEOUT: &str = ".wh.";

/// This file hides everything that the lower layers have in its folder.
const OPAQUE: &str = ".wh..wh..opq";

pub(super) fn apply(layer: impl Read, root: &Path, owners: &mut Owners) -> Result<()> {
    let mut written = HashSet::new();
    for entry in tar::Archive::new(layer).entries()? {
        let mut entry = entry?;
        let name = normalized(&entry.path()?);
        let Some((folder, file)) = name.parent().zip(name.file_name()) else { continue };
        let folder = resolve(root, folder)?;
        make_folders(&folder).with_context(|| format!("making the folder of /{}", name.display()))?;
        written.extend(folder.ancestors().map(Path::to_owned));
        if file == OPAQUE {
            remove_lower(&folder, &written)?;
        } else if let Some(hidden) = file.to_str().and_then(|file| file.strip_prefix(WHITEOUT)) {
            ensure!(!["", ".", ".."].contains(&hidden), "/{} is not a valid whiteout", name.display());
            if !written.contains(&folder.join(hidden)) {
                remove(&folder.join(hidden))?;
            }
        } else {
            write(&mut entry, &folder.join(file), root).with_context(|| format!("/{}", name.display()))?;
            owners.note(folder.join(file).strip_prefix(root)?, entry.header());
            written.insert(folder.join(file));
        }
    }
    Ok(())
}

fn write(entry: &mut Entry<'_, impl Read>, path: &Path, root: &Path) -> Result<()> {
    let kind = entry.header().entry_type();
    if !(kind.is_dir() && fs::symlink_metadata(path).is_ok_and(|old| old.is_dir())) {
        remove(path)?;
    }
    match kind {
        EntryType::Directory => {
            fs::create_dir_all(path)?;
            // Always give the owner full access, so that the image cache can be deleted later.
            fs::set_permissions(path, Permissions::from_mode(entry.header().mode()? & 0o1777 | 0o700))?;
        }
        EntryType::Link => {
            let original = normalized(&entry.link_name()?.context("a hard link has no target")?);
            let folder = resolve(root, original.parent().unwrap_or(&original))?;
            fs::hard_link(folder.join(original.file_name().unwrap_or_default()), path)?;
        }
        // Device files are not needed, because a node uses the machine's /dev.
        EntryType::Char | EntryType::Block | EntryType::Fifo => {}
        _ => drop(entry.unpack(path)?),
    }
    Ok(())
}

fn remove_lower(folder: &Path, written: &HashSet<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if !written.contains(&entry.path()) {
            remove(&entry.path())?;
        } else if entry.file_type()?.is_dir() {
            remove_lower(&entry.path(), written)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply(layer: &[u8], root: &Path) -> Result<()> {
        super::apply(layer, root, &mut Owners::default())
    }

    /// Builds a layer, in which `a/` is a folder, `a -> b` a symbolic link, `a => b` a hard link,
    /// and `a = text` a file.
    fn layer(entries: &[&str]) -> Vec<u8> {
        let mut layer = tar::Builder::new(Vec::new());
        for entry in entries {
            let (name, kind, rest) = match Vec::from_iter(entry.split(' ')).as_slice() {
                [name, "->", to] => (*name, EntryType::Symlink, *to),
                [name, "=>", to] => (*name, EntryType::Link, *to),
                [name, "=", text] => (*name, EntryType::Regular, *text),
                _ if entry.ends_with('/') => (*entry, EntryType::Directory, ""),
                _ => (*entry, EntryType::Regular, ""),
            };
            let mut header = tar::Header::new_old();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            let text = if kind.is_file() { rest } else { "" };
            header.set_link_name_literal(if kind.is_file() { "" } else { rest }).unwrap();
            header.set_entry_type(kind);
            header.set_mode(0o4755);
            header.set_size(text.len() as u64);
            header.set_cksum();
            layer.append(&header, text.as_bytes()).unwrap();
        }
        layer.into_inner().unwrap()
    }

    #[test]
    fn upper_layers_replace_and_delete_files_of_lower_ones() {
        let root = tempfile::tempdir().unwrap();
        let lower = ["a/old", "a/b/old", "gone/x", "kept = 1", "same => kept", "kind/x", "lib -> /usr/lib"];
        let upper = ["a/b/new", "a/.wh..wh..opq", ".wh.gone", "kept = 2", "kind = 3", "lib/libc = 4"];
        for entries in [&lower[..], &upper] {
            apply(layer(entries).as_slice(), root.path()).unwrap();
        }
        let read = |name| fs::read_to_string(root.path().join(name)).ok();
        assert_eq!(["a/old", "a/b/old", "gone/x", ".wh.gone"].map(read), [None, None, None, None]);
        let texts = ["a/b/new", "same", "kept", "kind", "usr/lib/libc"].map(|name| read(name).unwrap());
        assert_eq!(texts, ["", "1", "2", "3", "4"]);
        assert_eq!(fs::metadata(root.path().join("kept")).unwrap().permissions().mode() & 0o7777, 0o755);
    }

    #[test]
    fn a_layer_changes_nothing_outside_of_the_root() {
        let outer = tempfile::tempdir().unwrap();
        let (root, own) = (outer.path().join("root"), outer.path().join("own"));
        fs::create_dir(&root).unwrap();
        fs::write(&own, "mine").unwrap();
        let absolute = format!("out -> {}", outer.path().display());
        let entries =
            ["../own = x", "up -> ..", "up/own = x", &absolute, "out/own = x", "out/.wh.own", "f -> ../own"];
        apply(layer(&entries).as_slice(), &root).unwrap();
        apply(layer(&["f = x", "hard => ../own", "up/.wh..wh..opq"]).as_slice(), &root).unwrap();
        assert!(apply(layer(&[".wh..."]).as_slice(), &root).is_err());
        assert!(apply(layer(&["loop -> loop", "loop/x"]).as_slice(), &root).is_err());
        assert_eq!(fs::read_to_string(&own).unwrap(), "mine");
        assert_eq!(fs::read_dir(outer.path()).unwrap().count(), 2);
    }
}
