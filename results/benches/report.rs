//! How fast reports open, are drawn and are searched in a browser: `cargo bench -p squall-results --bench report`.

use std::time::Instant;

use squall_results::{Report, RunConfig, RunData};
use squall_testkit::chromium;
use squall_testkit::histories::reports;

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

fn main() {
    let Some(browser) = chromium::find_or_skip() else { return };
    println!(
        "{:>10} {:>8} {:>12} {:>12} {:>12} {:>12}",
        "ops", "MB", "written ms", "load ms", "frame ms", "search ms"
    );
    for ops in [10_000, 100_000, 1_000_000] {
        let data = run(ops, 12);
        let began = Instant::now();
        let page = Report::new(&data).render();
        let written = began.elapsed().as_millis();
        let folder = tempfile::tempdir().unwrap();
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
