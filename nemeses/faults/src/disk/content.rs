//! The bytes of a file: as programs see them, and as they would survive a power failure.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};

/// The unit of write-back: a page is normally kept or lost as a whole.
pub(super) const PAGE: u64 = 4096;
/// The unit of atomic disk writes: a torn page is torn at a sector boundary.
const SECTOR: u64 = 512;

type Page = Arc<[u8; PAGE as usize]>;

/// The bytes of a file, as programs see them and as they would be found after a power failure. Sparse: a page that was
/// never written takes no space and reads as zeros.
///
/// Only the current content and an undo record are stored. An fsync discards the undo record; a power failure applies
/// it.
#[derive(Debug, Default)]
pub(super) struct Content {
    size: u64,
    pages: BTreeMap<u64, Page>,
    /// The on-disk content of the pages changed since the last fsync; `None` for a hole.
    unsaved: BTreeMap<u64, Option<Page>>,
    /// The on-disk content of the pages whose fsync failed. The next fsync does not retry them.
    abandoned: BTreeMap<u64, Option<Page>>,
    /// The size on disk.
    saved_size: u64,
    /// The size that the next journal commit makes durable. Truncations and allocations are journaled; growth by a
    /// write is not, until the file itself is fsynced.
    journal_size: u64,
    /// The smallest size that the file was truncated to since the last commit.
    truncated_to: Option<u64>,
    /// When the oldest of the `unsaved` pages was changed.
    unsaved_since: Option<SystemTime>,
}

/// The data that a power failure destroyed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lost {
    /// Bytes of data.
    pub(super) bytes: u64,
    /// Files that lost data.
    pub(super) files: u64,
    /// Creations, removals, renames and other changes of names and attributes.
    pub(super) names: u64,
    /// Unsaved pages that survived, whole or in part.
    pub(super) survived: u64,
    /// The age of the oldest unsaved change, among the names and the files that lost something.
    pub(super) oldest_ms: Option<u64>,
    /// The files that differ from what the target had written.
    pub(super) changed: Vec<ChangedFile>,
}

/// The time since a change.
pub(super) fn age_ms(changed: SystemTime) -> u64 {
    changed.elapsed().unwrap_or_default().as_millis() as u64
}

/// A file that a power failure changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ChangedFile {
    /// Its path in the data directory.
    pub(super) file: String,
    /// The byte ranges whose contents were lost, each from its first byte to the byte after its last.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) ranges: Vec<[u64; 2]>,
    /// The change of its name that was lost: `creation`, `removal` or `replacement`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) undone: Option<String>,
}

/// The maximum number of ranges listed for a file. The last range covers all remaining ones.
const RANGES_MAX: usize = 16;

/// Sorts ranges, and joins those that are less than a sector apart.
fn joined(mut ranges: Vec<[u64; 2]>) -> Vec<[u64; 2]> {
    ranges.sort_unstable();
    let mut joined: Vec<[u64; 2]> = Vec::new();
    for [from, to] in ranges {
        let is_full = joined.len() == RANGES_MAX;
        match joined.last_mut() {
            Some([_, end]) if is_full || from < *end + SECTOR => *end = to.max(*end),
            _ => joined.push([from, to]),
        }
    }
    joined
}

impl Content {
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn pages(&self) -> u64 {
        self.pages.len() as u64
    }

    pub(super) fn read(&self, offset: u64, length: u64) -> Vec<u8> {
        let end = self.size.min(offset.saturating_add(length));
        let mut bytes = vec![0; end.saturating_sub(offset) as usize];
        for (page, within, at) in spans(offset..end) {
            if let Some(data) = self.pages.get(&page) {
                bytes[at].copy_from_slice(&data[within]);
            }
        }
        bytes
    }

    /// How many pages a write to this range would add.
    pub(super) fn new_pages(&self, range: Range<u64>) -> u64 {
        if range.is_empty() {
            return 0;
        }
        let (first, last) = (range.start / PAGE, (range.end - 1) / PAGE);
        last - first + 1 - self.pages.range(first..=last).count() as u64
    }

    /// How many bytes of a write fit if the disk has `room` more bytes.
    pub(super) fn fitting(&self, offset: u64, length: usize, room: u64) -> usize {
        let mut new =
            spans(offset..offset + length as u64).filter(|(page, ..)| !self.pages.contains_key(page));
        new.nth(usize::try_from(room / PAGE).unwrap_or(usize::MAX)).map_or(length, |(.., at)| at.start)
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        for (page, within, at) in spans(offset..end) {
            self.change(page)[within].copy_from_slice(&bytes[at]);
        }
        self.size = self.size.max(end);
    }

    /// Sets the file size. Data beyond the new size is discarded, and added bytes read as zeros.
    pub(super) fn resize(&mut self, size: u64) {
        if size < self.size {
            self.clear(size..self.size);
            self.truncated_to = Some(self.truncated_to.map_or(size, |before| before.min(size)));
        }
        self.size = size;
        self.journal_size = size;
    }

    /// Allocates a range without changing its content, and extends the file if necessary, unless `keep_size` is set.
    pub(super) fn allocate(&mut self, range: Range<u64>, keep_size: bool) {
        for page in range.start / PAGE..range.end.div_ceil(PAGE) {
            if let Entry::Vacant(hole) = self.pages.entry(page) {
                hole.insert(ZEROS.clone());
                self.unsaved.entry(page).or_insert(None);
            }
        }
        if !keep_size && range.end > self.size {
            self.size = range.end;
            self.journal_size = range.end;
        }
    }

    /// Makes this range read as zeros. Whole pages become holes.
    pub(super) fn clear(&mut self, range: Range<u64>) {
        let whole =
            range.start.div_ceil(PAGE)..if range.end >= self.size { u64::MAX } else { range.end / PAGE };
        let edges =
            spans(range).filter(|(page, within, _)| within.len() < PAGE as usize && !whole.contains(page));
        for (page, within, _) in edges.collect::<Vec<_>>() {
            if self.pages.contains_key(&page) {
                self.change(page)[within].fill(0);
            }
        }
        if whole.start < whole.end {
            let gone: Vec<u64> = self.pages.range(whole).map(|(&page, _)| page).collect();
            for page in gone {
                let old = self.pages.remove(&page);
                self.remember(page, old);
            }
        }
    }

    /// The first byte at or after `offset` that is data (or, if not `data`, a hole); the end counts as a hole.
    pub(super) fn seek(&self, offset: u64, data: bool) -> Option<u64> {
        if offset >= self.size {
            return None;
        }
        let first = offset / PAGE;
        let page = if data {
            self.pages.range(first..).next().map(|(&page, _)| page)?
        } else {
            (first..).find(|page| !self.pages.contains_key(page))?
        };
        let at = offset.max(page * PAGE);
        if data { Some(at).filter(|&at| at < self.size) } else { Some(at.min(self.size)) }
    }

    /// Whether saving the content changes the file's blocks on disk, which takes a commit of the journal.
    pub(super) fn changes_blocks(&self) -> bool {
        let is_written = |page: Option<&Page>| page.is_some_and(|page| !Arc::ptr_eq(page, &ZEROS));
        self.unsaved
            .iter()
            .any(|(page, saved)| is_written(saved.as_ref()) != is_written(self.pages.get(page)))
    }

    /// Whether anything has changed since the last fsync.
    pub(super) fn has_unsaved(&self) -> bool {
        !self.unsaved.is_empty() || self.saved_size != self.size
    }

    /// fsync: makes the content durable, except for pages whose earlier fsync failed. Returns whether anything was
    /// unsaved.
    pub(super) fn save(&mut self) -> bool {
        let busy = self.has_unsaved();
        for page in std::mem::take(&mut self.unsaved).into_keys() {
            self.abandoned.remove(&page);
        }
        self.journal_size = self.size;
        self.saved_size = self.size;
        (self.truncated_to, self.unsaved_since) = (None, None);
        busy
    }

    /// Handles a failed fsync: as on Linux, the pages are marked clean although they were not written (Rebello et al.,
    /// "Can Applications Recover from fsync Failures?", USENIX ATC 2020).
    pub(super) fn abandon(&mut self) {
        self.unsaved_since = None;
        for (page, saved) in std::mem::take(&mut self.unsaved) {
            self.abandoned.entry(page).or_insert(saved);
        }
    }

    /// Commits the journal: truncations and allocations become durable, even if the file's data does not.
    pub(super) fn commit(&mut self) {
        if let Some(size) = self.truncated_to.take() {
            for saved in [&mut self.unsaved, &mut self.abandoned] {
                for (_, old) in saved.range_mut(size.div_ceil(PAGE)..) {
                    *old = None;
                }
                if let Some(Some(edge)) = saved.get_mut(&(size / PAGE)) {
                    Arc::make_mut(edge)[(size % PAGE) as usize..].fill(0);
                }
            }
        }
        self.saved_size = self.journal_size;
    }

    /// Simulates a power failure: unsaved data is lost. With `tearing`, a random part survives, because write-back runs
    /// continuously and out of order: any of the overwritten pages (one of them only in part), and a prefix of the
    /// appended data, in whole sectors.
    pub(super) fn lose(&mut self, tearing: Option<&mut ChaCha8Rng>) -> Lost {
        let mut lost = Lost::default();
        let mut unsaved = std::mem::take(&mut self.abandoned);
        // For a page in both maps, the disk holds the content from before the failed fsync.
        for (page, saved) in std::mem::take(&mut self.unsaved) {
            unsaved.entry(page).or_insert(saved);
        }
        let size = match tearing {
            Some(rng) => self.tear(&mut unsaved, &mut lost, rng),
            None => self.saved_size,
        };
        let extent = self.size.max(self.saved_size);
        if size < self.size && !unsaved.contains_key(&(size / PAGE)) {
            // The first part of this page survives, so count only the rest as lost.
            lost.bytes += self.size.min((size / PAGE + 1) * PAGE) - size;
        }
        let mut ranges = Vec::from_iter((size < self.size).then_some([size, self.size]));
        for (page, saved) in unsaved {
            let [written, on_disk] = [self.pages.get(&page), saved.as_ref()].map(|it| it.unwrap_or(&ZEROS));
            let differs = |(written, on_disk): (&u8, &u8)| written != on_disk;
            let bytes = || written.iter().zip(on_disk.iter());
            // Compare whole pages first: a preallocated log has thousands of unsaved pages of zeros.
            if written != on_disk
                && let Some((first, last)) = bytes().position(differs).zip(bytes().rposition(differs))
            {
                ranges.push([first, last + 1].map(|at| page * PAGE + at as u64));
            }
            // Space that was allocated but never written does not count as lost.
            if self.pages.get(&page).is_none_or(|data| !Arc::ptr_eq(data, &ZEROS)) {
                lost.bytes += PAGE.min(extent.saturating_sub(page * PAGE));
            }
            match saved {
                Some(saved) => drop(self.pages.insert(page, saved)),
                None => drop(self.pages.remove(&page)),
            }
        }
        self.pages.split_off(&size.div_ceil(PAGE));
        if size % PAGE != 0
            && let Some(last) = self.pages.get_mut(&(size / PAGE))
            && last[(size % PAGE) as usize..].iter().any(|&byte| byte != 0)
        {
            Arc::make_mut(last)[(size % PAGE) as usize..].fill(0);
        }
        (self.size, self.saved_size, self.journal_size, self.truncated_to) = (size, size, size, None);
        lost.files = u64::from(lost.bytes > 0);
        let unsaved_since = self.unsaved_since.take();
        if !ranges.is_empty() {
            lost.oldest_ms = unsaved_since.map(age_ms);
            lost.changed.push(ChangedFile { ranges: joined(ranges), ..ChangedFile::default() });
        }
        lost
    }

    /// Removes the surviving pages from `unsaved`, and returns the surviving file size.
    fn tear(&self, unsaved: &mut BTreeMap<u64, Option<Page>>, lost: &mut Lost, rng: &mut ChaCha8Rng) -> u64 {
        let mut size = self.saved_size;
        if self.size > self.saved_size {
            let (first, last) = (self.saved_size.div_ceil(SECTOR), self.size.div_ceil(SECTOR));
            size = (rng.random_range(first..=last) * SECTOR).clamp(self.saved_size, self.size);
        }
        let mut torn = false;
        let before = unsaved.len() as u64;
        unsaved.retain(|&page, saved| {
            if page * PAGE >= size.min(self.size) {
                return true;
            }
            if size > self.saved_size && page >= self.saved_size / PAGE {
                return false;
            }
            if rng.random_bool(0.5) {
                return false;
            }
            if !torn && let Some(new) = self.pages.get(&page) {
                torn = true;
                let cut = (rng.random_range(1..PAGE / SECTOR) * SECTOR) as usize;
                Arc::make_mut(saved.get_or_insert_with(|| ZEROS.clone()))[..cut].copy_from_slice(&new[..cut]);
            }
            true
        });
        lost.survived = before - unsaved.len() as u64 + u64::from(torn);
        size
    }

    /// Returns a page for writing, after recording its on-disk content.
    fn change(&mut self, page: u64) -> &mut [u8; PAGE as usize] {
        let old = self.pages.get(&page).cloned();
        self.remember(page, old);
        Arc::make_mut(self.pages.entry(page).or_insert_with(|| ZEROS.clone()))
    }

    fn remember(&mut self, page: u64, old: Option<Page>) {
        self.unsaved_since.get_or_insert_with(SystemTime::now);
        self.unsaved.entry(page).or_insert(old);
    }
}

/// The page of zeros shared by all pages that are allocated but not yet written.
static ZEROS: LazyLock<Page> = LazyLock::new(|| Arc::new([0; PAGE as usize]));

/// Splits a byte range into pages: the page number, the range within the page, and the position within `range`.
fn spans(range: Range<u64>) -> impl Iterator<Item = (u64, Range<usize>, Range<usize>)> {
    let Range { start, end } = range;
    let pages = if start < end { start / PAGE..(end - 1) / PAGE + 1 } else { 0..0 };
    pages.map(move |page| {
        let (from, to) = (start.max(page * PAGE), end.min((page + 1) * PAGE));
        let within = (from - page * PAGE) as usize..(to - page * PAGE) as usize;
        (page, within, (from - start) as usize..(to - start) as usize)
    })
}

#[cfg(test)]
mod tests {
    use rand_chacha::rand_core::SeedableRng as _;

    use super::*;

    fn all(content: &Content) -> Vec<u8> {
        content.read(0, u64::MAX)
    }

    #[test]
    fn unsynced_data_is_lost() {
        let mut file = Content::default();
        file.write(0, b"saved");
        assert!(file.save());
        assert!(!file.save(), "there is nothing to do");
        file.write(2, b"XYZ and more");
        file.write(9000, b"far away");
        assert_eq!(file.size(), 9008);
        let lost = file.lose(None);
        assert_eq!(all(&file), b"saved");
        assert_eq!((lost.files, lost.bytes), (1, 4096 + 9008 - 8192));
        assert_eq!(file.lose(None), Lost::default(), "there is nothing more to lose");
        assert_eq!(file.pages(), 1);
    }

    #[test]
    fn a_truncation_is_saved_with_the_journal_and_growth_is_not() {
        let fresh = || {
            let mut file = Content::default();
            file.write(0, &[7; 10_000]);
            file.save();
            file.resize(5000);
            file.write(5000, &[8; 5000]);
            file
        };
        let mut file = fresh();
        file.lose(None);
        assert_eq!(all(&file), [7; 10_000], "nothing is committed");
        let mut file = fresh();
        file.commit();
        file.lose(None);
        assert_eq!(all(&file), [7; 5000]);
        let mut file = fresh();
        file.commit();
        file.resize(10_000);
        file.commit();
        file.lose(None);
        assert_eq!(all(&file), [vec![7; 5000], vec![0; 5000]].concat(), "room without data reads as zeros");
    }

    /// The failure that PostgreSQL met in 2018: an fsync fails, the next one succeeds, and the data never reaches the
    /// disk.
    #[test]
    fn an_fsync_after_a_failed_one_does_not_save_the_failed_data() {
        let mut file = Content::default();
        file.write(0, b"one");
        file.save();
        file.write(0, b"two");
        file.abandon();
        assert_eq!(all(&file), b"two", "it is still seen");
        file.save();
        file.lose(None);
        assert_eq!(all(&file), b"one");

        file.write(0, b"two");
        file.abandon();
        file.write(0, b"six");
        file.save();
        file.lose(None);
        assert_eq!(all(&file), b"six", "written again it is saved");
    }

    #[test]
    fn torn_writes_keep_whole_sectors_and_appended_data_has_no_gap() {
        let (old, new) = ([1; 20_000], [2; 30_000]);
        let (mut partial, mut sizes) = (0, std::collections::BTreeSet::new());
        for seed in 0..200 {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let mut file = Content::default();
            file.write(0, &old);
            file.save();
            file.write(0, &new);
            let lost = file.lose(Some(&mut rng));
            let bytes = all(&file);
            assert!(bytes.len() >= old.len() && bytes.iter().all(|&byte| byte == 1 || byte == 2));
            assert!(
                bytes[old.len()..].iter().all(|&byte| byte == 2),
                "no gap, and nothing of the file before"
            );
            // No sector is torn. The check skips the sector in which the file grew.
            let torn =
                bytes[..19_968].chunks(512).filter(|sector| sector.iter().any(|byte| *byte != sector[0]));
            assert_eq!(torn.count(), 0);
            let mixed = |page: &&[u8]| page.contains(&1) && page.contains(&2);
            partial += bytes[..16_384].chunks(4096).filter(mixed).count();
            sizes.insert(bytes.len());
            assert!(lost.bytes > 0 || bytes == new);
            assert_eq!(file.lose(Some(&mut rng)), Lost::default(), "what is there is on disk");
        }
        assert!(partial > 50 && sizes.len() > 10, "{partial} {sizes:?}");
    }

    #[test]
    fn holes_take_no_space() {
        let mut file = Content::default();
        file.write(1 << 30, b"end");
        assert_eq!((file.size(), file.pages()), ((1 << 30) + 3, 1));
        assert_eq!((file.seek(0, true), file.seek(0, false)), (Some(1 << 30), Some(0)));
        assert_eq!(file.seek(1 << 30, false), Some((1 << 30) + 3));
        assert_eq!(file.new_pages(0..PAGE * 3), 3);
        file.allocate(0..PAGE * 3, false);
        assert_eq!((file.pages(), file.new_pages(0..PAGE * 3)), (4, 0));
        file.write(0, &[1; 3 * PAGE as usize]);
        file.clear(100..2 * PAGE + 1);
        assert_eq!(file.pages(), 3, "a whole page is a hole again");
        let bytes = file.read(0, 3 * PAGE);
        assert!(bytes[..100].iter().chain(&bytes[2 * PAGE as usize + 1..]).all(|&byte| byte == 1));
        assert!(bytes[100..=2 * PAGE as usize].iter().all(|&byte| byte == 0));
    }
}
