//! Support that the tests and benches of several crates share. It is never published.
//!
//! Its only dependency in the workspace is `squall-history`, so any test can use it without a long build. The unit
//! tests of `squall-history` cannot use [`histories`]: they would see a second copy of their own types.

pub mod again;
pub mod chromium;
pub mod counting;
pub mod harness;
pub mod histories;
pub mod logs;
pub mod pages;
pub mod ports;
mod random;
pub mod refkv;
mod retry;
mod skip;
pub mod timing;

pub use random::{Random, cases, chosen, one_in};
pub use retry::{retries_in, retry, tries};
pub use skip::{
    find_program, has, has_file, has_fuse, has_root, is_child, reasons_in, runs_long_tests, search_path, skip,
};

/// The root of the workspace.
pub fn workspace() -> &'static std::path::Path {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("this crate is two folders deep")
}
