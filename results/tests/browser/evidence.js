const texts = selector => $$(selector).map(element => element.textContent);
const rare = "ERROR installed a <b>snapshot</b>\x3c/script>";
expect("the rarest line first, as text", texts("#anomaly-1 .clues code")[0], rare);
expect("then one line for all routine", texts("#anomaly-1 .clues code").length, 2);

expect("the first page", $("#log-count").textContent, "1 to 200 of 901 lines");
await click($("#log-later"));
expect("the next page", $("#log-count").textContent, "201 to 400 of 901 lines");
await type($("#log-text"), "SNAPSHOT");
expect("a search", texts("#log-list code"), [rare]);
await type($("#log-text"), "");
await type($("#log-level"), "2");
expect("errors only", texts("#log-list b"), ["n2"]);
await click($("#anomaly-1 [data-logs-from]"));
expect("the card leads to its time", [$("#log-level").value, $$("#log-list [aria-current]").length], ["0", 1]);

const lanes = squall.tracks.find(track => track.element.matches(".nodes")), { axis, logs, run } = squall;
const y = node => lanes.top + (node + .5) * lanes.row, end = run.meta.end_ns;
expect("the legend", texts(".nodes .name span"), ["up", "leader", "error"]);
const states = time => [0, 2].map(node => lanes.tipAt(axis.x(time), y(node)).split(": ")[1].split("\n")[0]);
expect("the leader changes", [.1, .6, .9].map(part => states(end * part)), [["leader", "up"], ["leader", "leader"], ["up", "leader"]]);
await drag(lanes.canvas, [axis.x(logs.time(logs.marks[2][0])), y(1)]);
expect("a mark leads to its line", [$("#log-node").value, texts("#log-list [aria-current] code")], ["1", [rare]]);

const rowsOf = node => run.lanes.filter(lane => lane.node === node).length, before = rowsOf("n1");
expect("the clients of a node have rows of their own", before > 1);
const first = run.lanes.findIndex(lane => lane.node === "n1");
await drag(squall.timeline.canvas, [10, squall.timeline.top(first) + 4]);
expect("folded", [rowsOf("n1"), run.lanes[first].name], [1, "▸ n1"]);
await drag(squall.timeline.canvas, [10, squall.timeline.top(first) + 4]);
expect("unfolded", rowsOf("n1"), before);

const [arrived, lost] = $$("#anomaly-1 .lamport .message"), line = arrived.querySelector("line");
expect("the arrows", [arrived.matches(".lost"), lost.matches(".lost")], [false, true]);
expect("an arrow points down to its receiver", [line.y2.baseVal.value > line.y1.baseVal.value, line.x2.baseVal.value > line.x1.baseVal.value], [true, true]);
expect("the bodies", texts("#anomaly-1 .bodies code")[1], '{"type":"commit","value":"<i>"}');
expect("the packets", texts("#traffic td.dropped"), ["1,200 31 dropped"]);
