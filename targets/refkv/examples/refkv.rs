//! A standalone binary that runs one node of the reference key-value store.

use clap::Parser;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: squall_refkv::Options,
}

fn main() -> anyhow::Result<()> {
    squall_refkv::run(Cli::parse().args)
}
