// Operations per second, latency and faults of a run over time.

const LEFT = 56, BAND = 14, RATE = 96, LATENCY = 64, GAP = 18;

function svg(tag, attributes, text) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  if (text !== undefined) node.textContent = text;
  return node;
}

/** The highest values of several runs, so that their charts have the same scales. */
function scales(activities) {
  const rate = a => a.ok.map((ok, at) => (ok + a.fail[at] + a.info[at]) / (a.step_ns / 1e9));
  return {
    end: Math.max(1, ...activities.map(a => a.end_ns)),
    rate: Math.max(1, ...activities.flatMap(rate)),
    latency: Math.max(1, ...activities.flatMap(a => a.p99_ns.map(ns => ns ?? 0))),
  };
}

function chart(activity, width, scale = scales([activity])) {
  const kinds = [...new Set(activity.faults.map(fault => fault.fault))];
  const top = kinds.length * BAND + 4, height = top + RATE + GAP + LATENCY + GAP;
  const x = ns => LEFT + (width - LEFT) * Math.min(1, ns / scale.end);
  const label = `Operations per second, p99 latency and faults over ${duration(activity.end_ns)}`;
  const picture = svg("svg", { class: "chart", viewBox: `0 0 ${width} ${height}`, height, role: "img", "aria-label": label });
  for (const fault of activity.faults) {
    const y = kinds.indexOf(fault.fault) * BAND, from = x(fault.start_ns);
    const band = svg("rect", { class: `fault ${fault.confirmed ? "" : "unconfirmed"}`, x: from, y, height: BAND - 3, width: Math.max(1, x(fault.end_ns) - from) });
    band.append(svg("title", {}, `${fault.fault} ${fault.what}: ${fault.receipts.join("; ") || "no receipt"}`));
    picture.append(band);
  }
  kinds.forEach((kind, at) => picture.append(svg("text", { x: LEFT + 3, y: at * BAND + 9 }, kind)));

  const base = top + RATE, floor = base + GAP + LATENCY;
  for (const y of [top, base, base + GAP, floor]) picture.append(svg("line", { class: "rule", x1: LEFT, x2: width, y1: y, y2: y }));
  const right = { x: LEFT - 5, "text-anchor": "end" };
  picture.append(svg("text", { ...right, y: top + 9 }, `${count(Math.round(scale.rate))}/s`), svg("text", { ...right, y: base }, "0"));
  picture.append(svg("text", { ...right, y: base + GAP + 9 }, duration(scale.latency)), svg("text", { ...right, y: floor }, "p99"));
  const step = activity.step_ns, per = RATE / (scale.rate * step / 1e9);
  activity.ok.forEach((_, at) => {
    let y = base;
    for (const outcome of ["ok", "fail", "info"]) {
      const tall = activity[outcome][at] * per;
      if (tall > 0) picture.append(svg("rect", { class: outcome, x: x(at * step), y: y -= tall, height: tall, width: Math.max(.5, x((at + 1) * step) - x(at * step) - .5) }));
    }
  });
  // A line for each stretch with answers: where there are none, there is a gap.
  let line = [];
  const end = () => {
    if (line.length > 1) picture.append(svg("polyline", { class: "p99", points: line.join(" ") }));
    else if (line.length) picture.append(svg("circle", { class: "dot", r: 1.5, cx: line[0].split(",")[0], cy: line[0].split(",")[1] }));
    line = [];
  };
  activity.p99_ns.forEach((ns, at) => {
    if (ns === null) end();
    else line.push(`${x((at + .5) * step)},${floor - LATENCY * ns / scale.latency}`);
  });
  end();
  picture.append(svg("text", { x: LEFT, y: height - 4 }, "0 s"), svg("text", { x: width, y: height - 4, "text-anchor": "end" }, duration(scale.end)));
  return picture;
}

/** A legend from `[class, text]` pairs. The class gives the swatch its colour and shape. */
function legend(entries) {
  return make("div", { className: "legend" }, ...entries.map(([kind, text]) => make("span", {}, make("i", { className: `swatch key-${kind}` }), text)));
}

/** The legend of `chart`. It names only the kinds of fault band that are drawn. */
function chartLegend({ faults }) {
  const entries = [["ok", "ok/s"], ["fail", "fail/s"], ["info", "info/s"], ["p99", "p99 latency"]];
  if (faults.some(fault => fault.confirmed)) entries.push(["fault", "confirmed fault"]);
  if (faults.some(fault => !fault.confirmed)) entries.push(["unconfirmed", "unconfirmed fault"]);
  return legend(entries);
}

/** Draws now, and again when the width changes. */
function draw(place, activity, scale) {
  let width = -1;
  const check = () => {
    if (width === place.clientWidth) return;
    width = place.clientWidth;
    place.replaceChildren(chartLegend(activity), chart(activity, Math.max(240, width), scale));
  };
  check();
  place.observer?.disconnect();
  // In the next frame: what is drawn changes the size of the page.
  place.observer = new ResizeObserver(() => requestAnimationFrame(check));
  place.observer.observe(place);
}
