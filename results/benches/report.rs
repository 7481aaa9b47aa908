//! How fast reports open, are drawn and are searched in a browser: `cargo bench -p squall-results --bench report`.
//!
//! A report has one log line for every ten operations.

use std::time::Instant;

use squall_results::{Report, Run, RunConfig, RunData};
use squall_testkit::chromium;
use squall_testkit::histories::reports;
use squall_testkit::logs::write_stamped;

/// Runs when the page has drawn itself. `performance.now()` begins with the navigation, so the first number includes
/// loading.
const SCRIPT: &str = "<script>
const opened = performance.now();
const search = text => {
  const began = performance.now();
  squall.filter.text = text;
  squall.filter.apply();
  squall.paint();
  return performance.now() - began;
};
// The median of nine frames while panning over this part of the run. Reading a pixel waits for the drawing.
const frame = part => {
  const { axis, tracks } = squall, whole = axis.max - axis.min;
  const frames = Array.from({ length: 9 }, (_, nth) => {
    const began = performance.now(), from = axis.min + whole * (1 - part) * nth / 8;
    axis.show(from, from + whole * part);
    squall.paint();
    for (const track of tracks) track.canvas.getContext('2d').getImageData(0, 0, 1, 1);
    return performance.now() - began;
  });
  return frames.sort((a, b) => a - b)[4];
};
const slowest = Math.max(...[.001, .02, .2, 1].map(frame));
const times = [opened, slowest, Math.max(search('write 7007'), search('77'), search('nothing'))];
document.documentElement.innerHTML = `<pre>${times.map(time => time.toFixed()).join(' ')}</pre>`;
</script></body>";

/// A run on registers in which `stale` of the `ops` operations are stale reads during a partition.
fn run(ops: usize, stale: usize) -> RunData {
    let history = reports::registers(ops, stale);
    let nodes = ["n1", "n2", "n3"].map(String::from).into();
    let config = RunConfig { nodes, concurrency: reports::CLIENTS as u32, ..RunConfig::default() };
    let verdict = Some(squall_checkers::check(&history));
    RunData { config, history, verdict, faults: reports::partition(), ..RunData::default() }
}

/// This many log lines of the length that etcd writes, spread over the nodes. One in twenty is a warning.
fn write_logs(folder: &std::path::Path, data: &RunData, lines: u64) {
    let (end_ns, each) = (data.history.end_ns(), lines.div_ceil(data.config.nodes.len() as u64));
    let line = |nth: u64| {
        let level = if nth.is_multiple_of(20) { "warn" } else { "info" };
        let head = format!(
            r#"{{"level":"{level}","ts":"2026-12-27T04:00:00.{nth:06}Z","caller":"raft/node.go:{}""#,
            nth % 90
        );
        (end_ns / each * nth, format!(r#"{head},"msg":"applied an entry","index":{nth}}}"#))
    };
    data.config.nodes.iter().for_each(|node| write_stamped(folder, node, "db.log", (0..each).map(line)));
}

fn main() {
    let Some(browser) = chromium::find_or_skip() else { return };
    println!(
        "{:>10} {:>8} {:>12} {:>12} {:>12} {:>12}",
        "ops", "MB", "written ms", "load ms", "frame ms", "search ms"
    );
    for ops in [10_000, 100_000, 1_000_000] {
        let data = run(ops, 12);
        let folder = tempfile::tempdir().unwrap();
        write_logs(folder.path(), &data, ops as u64 / 10);
        let began = Instant::now();
        let page = Report::new(&data).with_evidence_of(&Run::at(folder.path())).render();
        let written = began.elapsed().as_millis();
        let path = folder.path().join("report.html");
        let (before, after) = page.rsplit_once("</body>").unwrap();
        std::fs::write(&path, format!("{before}{SCRIPT}{after}")).unwrap();
        let dump = chromium::dump(&browser, &format!("file://{}", path.display()), 1300, None);
        let times = dump
            .split_once("<pre>")
            .and_then(|(_, rest)| rest.split_once("</pre>"))
            .expect("the page has loaded")
            .0;
        let times: Vec<u64> = times.split(' ').map(|time| time.parse().expect("milliseconds")).collect();
        let [opened, frame, searched] = times[..] else { panic!("not three times: {times:?}") };
        println!(
            "{ops:>10} {:>8.1} {written:>12} {opened:>12} {frame:>12} {searched:>12}",
            page.len() as f64 / 1e6
        );
    }
}
