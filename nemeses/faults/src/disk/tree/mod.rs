//! The directories and inodes of the faulty disk, with the changes that are not durable yet.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ffi::{OsStr, OsString};
use std::time::SystemTime;

use nix::errno::Errno;
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;

use super::content::{ChangedFile, Content, Lost, PAGE, age_ms};

/// The inode number of the root directory.
pub(super) const ROOT: u64 = 1;

/// The directories and files of a file system, and the changes to them that are not durable yet.
///
/// Names and attributes are journaled, as on ext4 in its default mode: changes reach the disk in order and atomically
/// (including renames), and a commit saves all earlier changes. Data is saved per file. The journal is committed by an
/// fsync of a directory, and by one of a file that has a change in it: see [`Tree::save`]. So an fsync of a new file
/// also saves its name, which POSIX does not guarantee but all common file systems do (Mohan et al., "Finding
/// Crash-Consistency Bugs with Bounded Black-Box Crash Testing", OSDI 2018).
#[derive(Debug)]
pub(super) struct Tree {
    inodes: HashMap<u64, Inode>,
    last: u64,
    /// Changes that are not on disk, oldest first, each with its time.
    journal: Vec<(SystemTime, Change)>,
    /// The inodes whose names or attributes the journal changes.
    touched: BTreeSet<u64>,
    /// The last inode whose creation is on disk.
    last_committed: u64,
    /// Files that were resized since the last commit, also by a write.
    resized: BTreeSet<u64>,
    /// Pages in use, of all files.
    pages: u64,
}

/// A file, a directory, or something else that has attributes.
#[derive(Debug)]
pub(super) struct Inode {
    pub(super) attributes: Attributes,
    pub(super) body: Body,
    /// The number of hard links.
    pub(super) names: u32,
    /// The number of open handles.
    opens: u32,
    /// The number of uncommitted journal entries that would restore this inode if they were undone.
    journaled: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Attributes {
    pub(super) mode: u16,
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) accessed: SystemTime,
    pub(super) modified: SystemTime,
    pub(super) changed: SystemTime,
}

#[derive(Debug)]
pub(super) enum Body {
    File(Content),
    Directory { entries: BTreeMap<OsString, u64>, parent: u64 },
    Link(OsString),
    Pipe,
    Socket,
}

/// The part of a file that a sync must save.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Synced {
    /// `fdatasync`: the data, and the attributes that are needed to read it.
    Data,
    /// `fsync`.
    All,
}

/// An undo record in the journal.
#[derive(Debug)]
enum Change {
    /// Directory entries and the inodes that they pointed to before. Undone in reverse order.
    Names(Vec<(u64, OsString, Option<u64>)>),
    Attributes(u64, Attributes),
}

impl Inode {
    fn new(attributes: Attributes, body: Body) -> Inode {
        Inode { attributes, body, names: 0, opens: 0, journaled: 0 }
    }

    pub(super) fn is_directory(&self) -> bool {
        matches!(self.body, Body::Directory { .. })
    }
}

impl Attributes {
    pub(super) fn new(mode: u16, uid: u32, gid: u32) -> Attributes {
        let now = SystemTime::now();
        Attributes { mode, uid, gid, accessed: now, modified: now, changed: now }
    }
}

impl Tree {
    /// A tree with only an empty root directory.
    pub(super) fn new(root: Attributes) -> Tree {
        let body = Body::Directory { entries: BTreeMap::new(), parent: ROOT };
        let root = Inode { names: 1, ..Inode::new(root, body) };
        let (inodes, (journal, touched, resized, pages)) =
            (HashMap::from([(ROOT, root)]), Default::default());
        Tree { inodes, last: ROOT, journal, touched, last_committed: ROOT, resized, pages }
    }

    pub(super) fn inode(&self, number: u64) -> Result<&Inode, Errno> {
        self.inodes.get(&number).ok_or(Errno::ESTALE)
    }

    /// How many bytes are in use, in whole pages.
    pub(super) fn used(&self) -> u64 {
        self.pages * PAGE
    }

    pub(super) fn inodes(&self) -> u64 {
        self.inodes.len() as u64
    }

    pub(super) fn entries(&self, directory: u64) -> Result<&BTreeMap<OsString, u64>, Errno> {
        match &self.inode(directory)?.body {
            Body::Directory { entries, .. } => Ok(entries),
            _ => Err(Errno::ENOTDIR),
        }
    }

    pub(super) fn lookup(&self, directory: u64, name: &OsStr) -> Result<u64, Errno> {
        self.entries(directory)?.get(name).copied().ok_or(Errno::ENOENT)
    }

    pub(super) fn content(&self, file: u64) -> Result<&Content, Errno> {
        match &self.inode(file)?.body {
            Body::File(content) => Ok(content),
            Body::Directory { .. } => Err(Errno::EISDIR),
            _ => Err(Errno::EINVAL),
        }
    }

    /// Creates an inode and returns its number.
    pub(super) fn create(
        &mut self,
        directory: u64,
        name: &OsStr,
        attributes: Attributes,
        mut body: Body,
    ) -> Result<u64, Errno> {
        if self.entries(directory)?.contains_key(name) {
            return Err(Errno::EEXIST);
        }
        if self.inode(directory)?.names == 0 {
            return Err(Errno::ENOENT);
        }
        if let Body::Directory { parent, .. } = &mut body {
            *parent = directory;
        }
        self.last += 1;
        self.inodes.insert(self.last, Inode::new(attributes, body));
        self.rename_all(&[(directory, name, Some(self.last))]);
        Ok(self.last)
    }

    /// Adds a hard link to a file.
    pub(super) fn link(&mut self, file: u64, directory: u64, name: &OsStr) -> Result<(), Errno> {
        if self.inode(file)?.is_directory() {
            return Err(Errno::EPERM);
        }
        if self.entries(directory)?.contains_key(name) {
            return Err(Errno::EEXIST);
        }
        self.rename_all(&[(directory, name, Some(file))]);
        Ok(())
    }

    /// Unlinks a file or removes an empty directory.
    pub(super) fn remove(&mut self, directory: u64, name: &OsStr, is_directory: bool) -> Result<(), Errno> {
        let number = self.lookup(directory, name)?;
        match (self.inode(number)?.is_directory(), is_directory) {
            (true, false) => return Err(Errno::EISDIR),
            (false, true) => return Err(Errno::ENOTDIR),
            (true, true) if !self.entries(number)?.is_empty() => return Err(Errno::ENOTEMPTY),
            _ => {}
        }
        self.rename_all(&[(directory, name, None)]);
        Ok(())
    }

    /// rename(2). An existing destination is replaced if `replace` allows it. With `exchange`, the two are swapped.
    pub(super) fn rename(
        &mut self,
        from: (u64, &OsStr),
        to: (u64, &OsStr),
        exchange: bool,
        replace: bool,
    ) -> Result<(), Errno> {
        let number = self.lookup(from.0, from.1)?;
        let other = self.lookup(to.0, to.1).ok();
        if exchange {
            let other = other.ok_or(Errno::ENOENT)?;
            self.rename_all(&[(from.0, from.1, Some(other)), (to.0, to.1, Some(number))]);
            return Ok(());
        }
        if other == Some(number) {
            return Ok(());
        }
        if let Some(other) = other {
            if !replace {
                return Err(Errno::EEXIST);
            }
            match (self.inode(number)?.is_directory(), self.inode(other)?.is_directory()) {
                (true, false) => return Err(Errno::ENOTDIR),
                (false, true) => return Err(Errno::EISDIR),
                (true, true) if !self.entries(other)?.is_empty() => return Err(Errno::ENOTEMPTY),
                _ => {}
            }
        }
        self.rename_all(&[(from.0, from.1, None), (to.0, to.1, Some(number))]);
        Ok(())
    }

    /// Updates several directory entries as one journal entry.
    fn rename_all(&mut self, names: &[(u64, &OsStr, Option<u64>)]) {
        let mut change = Vec::new();
        for &(directory, name, number) in names {
            let before = self.set_name(directory, name, number);
            if let Some(inode) = before.and_then(|before| self.inodes.get_mut(&before)) {
                inode.journaled += 1;
            }
            self.touched.extend(before.into_iter().chain(number));
            change.push((directory, name.to_owned(), before));
        }
        self.journal.push((SystemTime::now(), Change::Names(change)));
    }

    /// Points a directory entry at an inode, or removes the entry. Returns the previous inode.
    fn set_name(&mut self, directory: u64, name: &OsStr, number: Option<u64>) -> Option<u64> {
        let now = SystemTime::now();
        let inode = self.inodes.get_mut(&directory)?;
        (inode.attributes.modified, inode.attributes.changed) = (now, now);
        let Body::Directory { entries, .. } = &mut inode.body else { return None };
        let before = match number {
            Some(number) => entries.insert(name.to_owned(), number),
            None => entries.remove(name),
        };
        if let Some(inode) = before.and_then(|before| self.inodes.get_mut(&before)) {
            inode.names -= 1;
            inode.attributes.changed = now;
        }
        if let Some(inode) = number.and_then(|number| self.inodes.get_mut(&number)) {
            inode.names += 1;
            inode.attributes.changed = now;
            if let Body::Directory { parent, .. } = &mut inode.body {
                *parent = directory;
            }
        }
        before
    }

    /// Changes attributes.
    pub(super) fn set_attributes(
        &mut self,
        number: u64,
        set: impl FnOnce(&mut Attributes),
    ) -> Result<(), Errno> {
        let inode = self.inodes.get_mut(&number).ok_or(Errno::ESTALE)?;
        self.journal.push((SystemTime::now(), Change::Attributes(number, inode.attributes)));
        self.touched.insert(number);
        set(&mut inode.attributes);
        inode.attributes.changed = SystemTime::now();
        Ok(())
    }

    /// Changes a file's content and updates its timestamps.
    pub(super) fn change<T>(&mut self, file: u64, act: impl FnOnce(&mut Content) -> T) -> Result<T, Errno> {
        self.content(file)?;
        let inode = self.inodes.get_mut(&file).ok_or(Errno::ESTALE)?;
        let now = SystemTime::now();
        (inode.attributes.modified, inode.attributes.changed) = (now, now);
        let Body::File(content) = &mut inode.body else { return Err(Errno::EINVAL) };
        let (before, size) = (content.pages(), content.size());
        let done = act(content);
        if content.size() != size {
            self.resized.insert(file);
        }
        self.pages = self.pages + content.pages() - before;
        Ok(done)
    }

    /// Like [`change`](Tree::change), for journaled size changes (truncation, allocation) rather than writes.
    pub(super) fn change_size(&mut self, file: u64, act: impl FnOnce(&mut Content)) -> Result<(), Errno> {
        self.resized.insert(file);
        self.change(file, act)
    }

    pub(super) fn open(&mut self, number: u64) -> Result<(), Errno> {
        self.inodes.get_mut(&number).ok_or(Errno::ESTALE)?.opens += 1;
        Ok(())
    }

    pub(super) fn release(&mut self, number: u64) {
        if let Some(inode) = self.inodes.get_mut(&number) {
            inode.opens = inode.opens.saturating_sub(1);
        }
        self.free(number);
    }

    /// Makes a file or a directory durable. Returns whether that took any work.
    ///
    /// A sync of a file that was only overwritten commits no journal. On ext4, `fsync` does commit it if the file's
    /// time has changed, but that time changes only once in a tick of the kernel, so no program can rely on it.
    pub(super) fn save(&mut self, number: u64, what: Synced) -> bool {
        let is_in_journal = number > self.last_committed
            || self.resized.contains(&number)
            || what == Synced::All && self.touched.contains(&number);
        let (commits, has_written) = match self.inodes.get_mut(&number) {
            Some(Inode { body: Body::File(content), .. }) => {
                (is_in_journal || content.changes_blocks(), content.save())
            }
            _ => (true, false),
        };
        let has_committed = commits && !(self.journal.is_empty() && self.resized.is_empty());
        if commits {
            self.commit();
        }
        has_written || has_committed
    }

    /// sync(2): makes everything durable.
    pub(super) fn save_all(&mut self) {
        for inode in self.inodes.values_mut() {
            if let Body::File(content) = &mut inode.body {
                content.save();
            }
        }
        self.commit();
    }

    /// Whether a power failure would lose anything.
    pub(super) fn has_unsaved(&self) -> bool {
        let is_unsaved = |inode: &Inode| matches!(&inode.body, Body::File(content) if content.has_unsaved());
        !self.journal.is_empty() || self.inodes.values().any(is_unsaved)
    }

    /// An fsync failed: see [`Content::abandon`].
    pub(super) fn abandon(&mut self, number: u64) {
        if let Some(Inode { body: Body::File(content), .. }) = self.inodes.get_mut(&number) {
            content.abandon();
        }
    }

    fn commit(&mut self) {
        for number in std::mem::take(&mut self.resized) {
            if let Some(Inode { body: Body::File(content), .. }) = self.inodes.get_mut(&number) {
                content.commit();
            }
        }
        self.empty_journal();
    }

    fn empty_journal(&mut self) {
        for (_, change) in std::mem::take(&mut self.journal) {
            self.forget(&change);
        }
        self.touched.clear();
        self.last_committed = self.last;
    }

    /// Releases the inodes that were kept so that this change could be undone.
    fn forget(&mut self, change: &Change) {
        let Change::Names(names) = change else { return };
        for &number in names.iter().filter_map(|(_, _, before)| before.as_ref()) {
            if let Some(inode) = self.inodes.get_mut(&number) {
                inode.journaled -= 1;
            }
            self.free(number);
        }
    }

    /// Frees an inode if it has no links, is not open, and cannot be restored from the journal.
    fn free(&mut self, number: u64) {
        let Some(inode) = self.inodes.get(&number) else { return };
        if inode.names > 0 || inode.opens > 0 || inode.journaled > 0 {
            return;
        }
        if let Body::File(content) = &inode.body {
            self.pages -= content.pages();
        }
        self.inodes.remove(&number);
    }

    /// Simulates a power failure: all unsaved data is lost. With `tearing`, part of the data (see [`Content::lose`])
    /// and a prefix of the journal survive.
    pub(super) fn lose(&mut self, mut tearing: Option<ChaCha8Rng>) -> Lost {
        let (mut lost, written) = (Lost::default(), self.paths());
        let kept = tearing.as_mut().map_or(0, |rng| rng.random_range(0..=self.journal.len()));
        lost.survived += kept as u64;
        for (time, change) in self.journal.split_off(kept).into_iter().rev() {
            (lost.names, lost.oldest_ms) = (lost.names + 1, Some(age_ms(time)));
            self.undo(change);
        }
        self.empty_journal();
        self.resized.clear();
        let on_disk = self.paths();
        let mut ranges = HashMap::new();
        // Sort, so that the same seed gives the same result.
        let mut numbers: Vec<u64> = self.inodes.keys().copied().collect();
        numbers.sort_unstable();
        for number in numbers {
            if let Some(Inode { body: Body::File(content), .. }) = self.inodes.get_mut(&number) {
                let before = content.pages();
                let own = content.lose(tearing.as_mut());
                self.pages = self.pages + content.pages() - before;
                lost.bytes += own.bytes;
                lost.files += own.files;
                lost.survived += own.survived;
                lost.oldest_ms = lost.oldest_ms.max(own.oldest_ms);
                ranges.extend(own.changed.into_iter().map(|changed| (number, changed.ranges)));
            }
            self.free(number);
        }
        for file in BTreeSet::from_iter(written.keys().chain(on_disk.keys())) {
            let undone = match (written.get(file), on_disk.get(file)) {
                (Some(_), None) => Some("creation"),
                (None, Some(_)) => Some("removal"),
                (before, after) => (before != after).then_some("replacement"),
            };
            let ranges = on_disk.get(file).and_then(|number| ranges.remove(number)).unwrap_or_default();
            if undone.is_some() || !ranges.is_empty() {
                lost.changed.push(ChangedFile { file: file.clone(), ranges, undone: undone.map(Into::into) });
            }
        }
        lost
    }

    /// The inode of each path.
    fn paths(&self) -> BTreeMap<String, u64> {
        let (mut paths, mut folders) = (BTreeMap::new(), vec![(String::new(), ROOT)]);
        while let Some((folder, number)) = folders.pop() {
            let Some(Body::Directory { entries, .. }) = self.inodes.get(&number).map(|inode| &inode.body)
            else {
                continue;
            };
            for (name, &number) in entries {
                let path = format!("{folder}{}", name.to_string_lossy());
                folders.push((format!("{path}/"), number));
                paths.insert(path, number);
            }
        }
        paths
    }

    fn undo(&mut self, change: Change) {
        match &change {
            Change::Names(names) => {
                for (directory, name, before) in names.iter().rev() {
                    self.set_name(*directory, name, *before);
                }
            }
            Change::Attributes(number, before) => {
                if let Some(inode) = self.inodes.get_mut(number) {
                    inode.attributes = *before;
                }
            }
        }
        self.forget(&change);
    }
}

#[cfg(test)]
mod tests;
