//! The `squall` binary.

mod huge_pages;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: huge_pages::HugePages = huge_pages::HugePages;

fn main() -> ExitCode {
    squall::Squall::new().main()
}
