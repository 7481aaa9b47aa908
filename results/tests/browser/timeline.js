const { axis, run, timeline } = squall, matched = $("#matched"), inspector = $("#inspector");
const box = id => $(id).getBoundingClientRect();
expect("the timeline stands first, the anomalies beside it", box("#run").right <= box("#anomalies").left && Math.abs(box("#run").top - box("#side").top) < 2);
expect("operations", run.n, 3000);

const whole = axis.to - axis.from;
await click($("[data-do=zoom-in]"));
const legends = Object.fromEntries($$(".track > .name:has(b)").map(name => [name.firstChild.textContent, name.children.length - 1]));
expect("charts without a legend", ["Whole run", "Faults", "Throughput", "Latency"].filter(name => !legends[name]), []);
expect("zoomed in", Math.round(whole / (axis.to - axis.from)), 2);
const before = axis.from;
await drag(timeline.canvas, [400, 20], [300, 20]);
expect("dragged to later operations", axis.from > before);
await click($("[data-do=reset]"));
expect("the whole run again", axis.to - axis.from, whole);

await type($("#by-f"), "0");
expect("filtered by function", matched.textContent.startsWith("429 of 3,000 operations"));
await type($("#by-f"), "");
await type($("#by-process"), "2");
expect("filtered by process", matched.textContent.startsWith("600 of 3,000 operations"));
await type($("#by-process"), "");
await type($("#by-key"), "4");
expect("filtered by key", matched.textContent.startsWith("77 of 3,000 operations"));
await type($("#by-key"), "");
expect("no filter", matched.textContent, "");

// Values are multiples of 7: 40 is only a part of some.
await type($("#by-text"), "write 1400");
expect("found by its words", matched.textContent.startsWith("1 of 3,000 operations"));
await press("Enter");
expect("the operation that was found", inspector.querySelector("h3").textContent, "write 1400");
expect("it is on the timeline", run.start[squall.selected] >= axis.from && run.end[squall.selected] <= axis.to);
await type($("#by-text"), "40");
expect("a number is a whole one", matched.textContent.startsWith("0 of"));
await type($("#by-text"), "");
await press("Escape", "Escape");
expect("nothing is selected", [squall.selected, inspector.hidden], [-1, true]);

const op = run.opOfEvent.find(op => run.start[op] > 1.5e9);
axis.show(run.start[op] - 2e7, run.end[op] + 2e7);
await settle();
const [x, y, w, h] = timeline.box(op);
await drag(timeline.canvas, [x + w / 2, y + h / 2]);
expect("a click selects what is there", squall.selected, op);
expect("its details stand at the side", box("#inspector").left >= box("#run").right);
expect("operations on other keys are dimmed", [0, 1, -1].map(by => timeline.faintness(op + 7 * by, squall.keyInView)), [0, 1, 1]);

await click($$("#faults [data-from]")[0]);
expect("a fault of the table is shown", axis.from < 9e8 && axis.to > 2.1e9 && axis.to - axis.from < whole);
await click($("#theme"));
expect("the other colours", document.documentElement.dataset.theme, "dark");
