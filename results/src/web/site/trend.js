// The same tests over time: a mark for each result, and lines for what was measured.

const MARKS_MAX = 40;
const GOOD = ["right", "valid"], BAD = ["wrong", "invalid"];
// In a file the reports are its neighbours.
const report = id => "file" in document.body.dataset ? `${encodeURIComponent(id)}/report.html` : reportPath(id);

function mark(point) {
  const kind = GOOD.includes(point.status) ? "" : BAD.includes(point.status) ? "bad" : "odd";
  const title = `${point.when.slice(0, 16).replace("T", " ")}: ${point.status}, ${point.verdict}`;
  const node = make(point.run ? "a" : "i", { className: kind, title });
  if (point.run) Object.assign(node, { href: report(point.run), ariaLabel: title });
  return node;
}

/** The last value, and a line through those before it. */
function spark(points, field, name) {
  const values = points.map(point => point[field]), known = values.filter(value => value !== null);
  const cell = make("td", { className: "n" });
  cell.dataset.name = name;
  if (!known.length) return cell;
  const high = Math.max(...known), width = 90, height = 22;
  const at = (value, nth) => [3 + (width - 6) * nth / Math.max(1, values.length - 1), height - 3 - (height - 6) * value / high];
  const places = values.flatMap((value, nth) => value === null ? [] : [at(value, nth)]);
  const picture = svg("svg", { width, height, role: "img", "aria-label": `${name}, at most ${duration(high)}` });
  picture.append(svg("polyline", { points: places.join(" ") }), svg("circle", { r: 2, cx: places.at(-1)[0], cy: places.at(-1)[1] }));
  const shown = make("span", { className: "spark", title: `at most ${duration(high)}` }, picture, duration(known.at(-1)));
  cell.append(shown);
  return cell;
}

function test({ name, points }) {
  const recent = points.slice(-MARKS_MAX);
  return make("tr", {},
    make("td", { textContent: name }),
    make("td", {}, make("div", { className: "strip" }, ...recent.map(mark))),
    spark(recent, "p99_ns", "p99"), spark(recent, "recovery_ns", "recovery"), spark(recent, "found_ns", "time to find"));
}

function lead({ tests, changes }) {
  const results = Math.max(0, ...tests.map(test => test.points.length)), one = tests.length === 1;
  const counted = one ? "1 test" : `${count(tests.length)} tests`;
  const size = results < 2 ? counted : one ? `${counted}, ${count(results)} results` : `${counted}, up to ${count(results)} results each`;
  if (changes.length) return `${size}. Changes since the last time:`;
  return `${size}. ${results < 2 ? "There is no earlier result to compare with." : "Nothing changed since the last time."}`;
}

for (const trend of data) {
  const changes = trend.changes.map(change =>
    make("li", {}, word(change.kind), " ", make("b", { textContent: change.test }), `: ${change.sentence}`));
  const table = make("table", { className: "trend" },
    make("thead", {}, make("tr", {}, ...["test", "verdicts, the last on the right", "p99", "recovery", "time to find"].map(textContent => make("th", { textContent })))),
    make("tbody", {}, ...trend.tests.map(test)));
  document.getElementById("trends").append(make("section", { className: "card" },
    make("h2", { textContent: trend.suite ? `Suite ${trend.suite}` : "Repeated runs" }),
    make("p", { className: "quiet", textContent: lead(trend) }),
    make("ul", { className: "changes" }, ...changes),
    legend([["ok", trend.suite ? "right" : "valid"], ["bad", trend.suite ? "wrong" : "invalid"],
      ...trend.suite ? [] : [["odd", "unknown or no verdict"]], ["line", "values over time, with the last one beside the line"]]),
    make("div", { className: "scroll" }, table)));
}
document.getElementById("none").hidden = data.length > 0;
