//! The round trip and the throughput of TCP between two local nodes, through the kernel and through the switch. Prints
//! the table of `harness/docs/internals/BENCHMARKS.md`.
//!
//! `cargo bench -p squall-nemeses --bench network`
//!
//! This program is also the agent, and the process on each node.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use squall_nemeses::{faults, network};
use squall_targets::agent::{self, Spawn};
use squall_targets::cluster::local::{self, LocalCluster, Place};

const PORT: u16 = 7000;
const ROUND_TRIPS: usize = 20_000;
const BULK: Duration = Duration::from_secs(1);
/// Each mechanism is measured this many times, alternating with the other, and the median is printed.
const TURNS: usize = 5;

fn main() -> Result<ExitCode> {
    match std::env::args().nth(1).as_deref() {
        Some(agent::COMMAND) => agent::run(faults::all())?,
        Some("serve") => serve()?,
        Some("measure") => measure()?,
        _ => match local::enter()? {
            Place::Outside { code } => return Ok(ExitCode::from(code as u8)),
            Place::Inside => {
                tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(table())?
            }
        },
    }
    Ok(ExitCode::SUCCESS)
}

async fn table() -> Result<()> {
    println!("| | round trip, kernel | switch | more | throughput, kernel | switch | ratio |");
    println!("|---|---|---|---|---|---|---|");
    for (name, has_fault) in [("no fault in force", false), ("every packet shaped", true)] {
        let mut turns = Vec::new();
        for _ in 0..TURNS {
            turns.push([one_cluster(false, has_fault).await?, one_cluster(true, has_fault).await?].concat());
        }
        let [kernel_us, kernel_mb, switch_us, switch_mb] =
            [0, 1, 2, 3].map(|column| median(turns.iter().map(|turn| turn[column]).collect()));
        println!(
            "| {name} | {kernel_us:.0} µs | {switch_us:.0} µs | {:.0} µs | {kernel_mb:.0} MB/s | {switch_mb:.0} MB/s \
             | {:.2} |",
            switch_us - kernel_us,
            switch_mb / kernel_mb
        );
    }
    Ok(())
}

/// Starts a cluster and measures the median round-trip time in microseconds, and the throughput in MB/s.
async fn one_cluster(by_switch: bool, has_fault: bool) -> Result<[f64; 2]> {
    let logs = tempfile::tempdir()?;
    let cluster = LocalCluster::start(2, logs.path(), &[]).await?;
    if by_switch {
        network::use_switch(&cluster).await?;
    }
    for (node, sender) in cluster.nodes.iter().zip([2, 1]).filter(|_| has_fault) {
        // A loss rate so low that almost nothing is dropped, but each packet still costs a random decision.
        let args = json!({"seed": 1, "flows": [{"from": local::ip(sender), "profile": {"loss": 1e-9}}]});
        let receipt = match cluster.switch.as_ref().filter(|_| by_switch) {
            Some(switch) => switch.inject("switch-packets", json!({node.name(): args})).await?,
            None => node.inject("packets", args).await?,
        };
        ensure!(receipt.confirmed, "{receipt:?}");
    }
    cluster.nodes[1].spawn(Spawn::new("serve", ["squall", "serve"].map(String::from))).await?;
    cluster.nodes[0].spawn(Spawn::new("measure", ["squall", "measure"].map(String::from))).await?;
    while !cluster.nodes[0].has_ended().await? {
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    cluster.close().await;
    let log = std::fs::read_to_string(logs.path().join("n1/measure.log"))?;
    serde_json::from_str(&log).with_context(|| format!("the measurement failed: {log}"))
}

/// Echoes the first connection, and discards what the second sends.
fn serve() -> Result<()> {
    let listener = TcpListener::bind((local::ip(2), PORT))?;
    let mut buffer = vec![0; 256 << 10];
    for echoes in [true, false] {
        let mut stream = listener.accept()?.0;
        while let length @ 1.. = stream.read(&mut buffer)? {
            stream.write_all(&buffer[..if echoes { length } else { 0 }])?;
        }
    }
    Ok(())
}

fn measure() -> Result<()> {
    let connect = || {
        let attempt = |_| {
            std::thread::sleep(Duration::from_millis(20));
            TcpStream::connect((local::ip(2), PORT)).ok()
        };
        (0..500).find_map(attempt).context("n2 does not listen")
    };
    let (mut stream, mut message, mut round_trips) = (connect()?, [0; 64], Vec::new());
    for _ in 0..ROUND_TRIPS {
        let start = Instant::now();
        stream.write_all(&message)?;
        stream.read_exact(&mut message)?;
        round_trips.push(start.elapsed().as_secs_f64() * 1e6);
    }
    drop(stream);
    let (mut stream, block, mut bytes) = (connect()?, vec![0; 256 << 10], 0);
    let start = Instant::now();
    while start.elapsed() < BULK {
        stream.write_all(&block)?;
        bytes += block.len();
    }
    // The server closes when it has read everything.
    stream.shutdown(std::net::Shutdown::Write)?;
    stream.read_to_end(&mut Vec::new())?;
    println!("{}", json!([median(round_trips), bytes as f64 / 1e6 / start.elapsed().as_secs_f64()]));
    Ok(())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
