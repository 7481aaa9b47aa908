//! The binary's allocator: the system's, with transparent huge pages for large blocks.
//!
//! Many systems give huge pages only to programs that ask for them. Without them, page faults take up to a third of the
//! time of `squall check`.

use std::alloc::{GlobalAlloc, Layout, System};

use nix::libc;

const PAGE: usize = 4096;
const HUGE_PAGE: usize = 2 << 20;

/// Room for the header that the system's allocator puts before a block.
const HEADER: usize = 64;

pub(crate) struct HugePages;

/// Rounds a large block with its header up to whole huge pages, because the kernel aligns only such mappings.
#[inline(always)]
fn padded(layout: Layout) -> Layout {
    if layout.size() < HUGE_PAGE {
        return layout;
    }
    let size = (layout.size() + HEADER).next_multiple_of(HUGE_PAGE) - HEADER;
    Layout::from_size_align(size, layout.align()).unwrap_or(layout)
}

/// Asks for huge pages for a large block, and returns it. If the kernel refuses, the block works as well.
#[inline(always)]
fn advised(block: *mut u8, size: usize) -> *mut u8 {
    if size >= HUGE_PAGE && !block.is_null() {
        let before = block.addr() % PAGE;
        // SAFETY: the advice changes neither the contents of the pages nor the access to them.
        unsafe { libc::madvise(block.wrapping_sub(before).cast(), before + size, libc::MADV_HUGEPAGE) };
    }
    block
}

// SAFETY: every call goes to `System`. A block is at least as large as was asked, and `System` always gets the same
// layout for it, because `padded` depends only on the caller's layout.
unsafe impl GlobalAlloc for HugePages {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let layout = padded(layout);
        // SAFETY: see above.
        advised(unsafe { System.alloc(layout) }, layout.size())
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let layout = padded(layout);
        // SAFETY: see above.
        advised(unsafe { System.alloc_zeroed(layout) }, layout.size())
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: see above.
        unsafe { System.dealloc(block, padded(layout)) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that the new size is valid for this alignment.
        let size = padded(unsafe { Layout::from_size_align_unchecked(size, layout.align()) }).size();
        // SAFETY: see above.
        advised(unsafe { System.realloc(block, padded(layout), size) }, size)
    }
}

#[cfg(test)]
mod tests {
    /// Whether the kernel has recorded the advice for the mapping that has this address.
    fn is_advised(address: usize) -> bool {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let has_address = |line: &str| {
            let bound = |hex| usize::from_str_radix(hex, 16).ok();
            let (start, end) = line.split(' ').next()?.split_once('-')?;
            Some((bound(start)?..bound(end)?).contains(&address))
        };
        let mut lines = maps.lines().skip_while(|line| has_address(line) != Some(true));
        lines.find(|line| line.starts_with("VmFlags:")).unwrap().contains(" hg")
    }

    #[test]
    fn a_vector_keeps_its_contents_while_it_grows_into_huge_pages_and_shrinks() {
        let mut numbers = Vec::new();
        (0..3_000_000_u32).for_each(|number| numbers.push(number));
        let has_huge_pages = std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists();
        if has_huge_pages && cfg!(target_arch = "x86_64") {
            assert!(is_advised(numbers.as_ptr().addr()));
        }
        for len in [3_000_000, 600_000, 1_000] {
            numbers.truncate(len);
            numbers.shrink_to_fit();
            assert!(numbers.iter().copied().eq(0..len as u32));
        }
        assert_eq!(vec![0_u8; 5 << 20].last(), Some(&0));
    }
}
