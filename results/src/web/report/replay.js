// An anomaly step by step: its operations and the faults between them, beside the cluster as it was.

const ANSWERS = ["ok", "fail", "info", "info, never answered"];

/** The steps of an anomaly: an operation that nothing came between is one step, else its question and its answer are two. */
function stepsOf(app, nth) {
  const { run, bands } = app, { told, outside } = run.meta.anomalies[nth], moments = [];
  const ops = app.anomalyOps[nth].slice(0, told.length);
  ops.forEach((op, i) => {
    const about = { op, asked: told[i][0], did: told[i][1], outside: outside.includes(run.first[op]) };
    moments.push({ ...about, kind: run.alone[op] ? "whole" : "ask", time: run.start[op], order: run.first[op] });
    if (!run.alone[op] && run.outcome[op] !== OPEN) moments.push({ ...about, kind: "answer", time: run.end[op], order: run.last[op] });
  });
  const [from, to] = [Math.min(...moments.map(at => at.time)), Math.max(...moments.map(at => at.time))];
  for (const band of bands.filter(band => !band.failed)) {
    for (const [time, begins] of [[band.start_ns, true], ...(band.healed ? [[band.end_ns, false]] : [])]) {
      if (from < time && time < to) moments.push({ kind: "faults", time, order: -1, changes: [{ band, begins }] });
    }
  }
  moments.sort((a, b) => a.time - b.time || a.order - b.order);
  const steps = [];
  for (const now of moments) {
    const last = steps.at(-1);
    if (now.kind === "answer" && last?.kind === "ask" && last.op === now.op) Object.assign(last, { kind: "whole", time: now.time });
    else if (now.kind === "faults" && last?.kind === "faults") { last.changes.push(...now.changes); last.time = now.time; }
    else steps.push(now);
  }
  return steps;
}

function faultWords(changes) {
  if (changes.length > 3) {
    const begun = changes.filter(change => change.begins).length;
    return `${begun} faults begin, ${changes.length - begun} end`;
  }
  return changes.map(({ band, begins }) => `${band.fault} ${band.what} ${begins ? "begins" : "ends"}`).join("; ");
}

class Replay {
  constructor(app, nth, place) {
    Object.assign(this, { app, nth, place, steps: stepsOf(app, nth), framed: false });
    if (!this.steps.length) return;
    const { run } = app, make = (tag, properties, ...children) => {
      const node = Object.assign(document.createElement(tag), { ...properties });
      node.append(...children);
      return node;
    };
    const button = (text, label, act) => {
      const node = make("button", { type: "button", className: "button", title: label, onclick: act }, text);
      node.setAttribute("aria-label", label);
      return node;
    };
    this.picture = make("div", { className: "cluster" });
    this.position = make("span", { className: "position" });
    this.position.setAttribute("role", "status");
    this.list = make("ol", { className: "story" }, ...this.steps.map((step, at) => {
      const time = make("time", {}, this.moment(step.time));
      return make("li", {}, make("button", { type: "button", className: "step", onclick: () => this.go(at) }, time, make("span", {}, this.words(step) + (step.outside ? " (outside the cycle)" : ""))));
    }));
    const controls = make("div", { className: "stepper" },
      button("|◀", "First step", () => this.go(0)), button("◀", "Previous step (,)", () => this.step(-1)),
      this.position, button("▶", "Next step (.)", () => this.step(1)),
      button("SVG", "Save the picture as SVG", () => this.save("svg")), button("PNG", "Save the picture as PNG", () => this.save("png")));
    place.replaceChildren(this.picture, controls, this.list);
    this.asked = new Set(this.steps.flatMap(step => step.op === undefined ? [] : [this.nodeOf(step.op)]));
    this.at = Math.max(0, this.steps.findLastIndex(step => step.op !== undefined && !step.outside));
    this.draw();
  }

  nodeOf(op) { return Math.max(0, this.app.run.meta.nodes.indexOf(nodeOf(this.app.run, this.app.run.process[op]))); }

  moment(time) { return clock.timed ? `${(time / 1e9).toFixed(this.app.run.meta.anomalies[this.nth].digits)} s` : moment(time); }

  who(op) {
    const { run } = this.app, node = nodeOf(run, run.process[op]);
    return `process ${processText(run.process[op])}${node ? ` on ${node}` : ""}`;
  }

  /** A step as a sentence. */
  words(step) {
    if (step.kind === "faults") return faultWords(step.changes);
    const outcome = this.app.run.outcome[step.op], answer = outcome || !step.did.includes("→") ? `: ${ANSWERS[outcome]}` : "";
    if (step.kind === "ask") return `${this.who(step.op)} asks: ${step.asked}${outcome === OPEN ? " (never answered)" : ""}`;
    return `${this.who(step.op)}, ${step.did}${answer}`;
  }

  step(by) { this.go(this.at + by); }

  go(at) {
    const { app } = this, { axis, run } = app, anomaly = run.meta.anomalies[this.nth];
    if (!this.steps.length) return;
    this.at = Math.max(0, Math.min(this.steps.length - 1, at));
    this.draw();
    if (!this.framed) axis.frameAround(anomaly.start_ns, anomaly.end_ns, .15);
    this.framed = true;
    app.cursor = this.steps[this.at].time;
    app.current = this.steps[this.at].op ?? -1;
    if (app.current >= 0) app.reveal(app.current);
    axis.invalidate();
  }

  /** What stands beside a node: its last operations up to now, and what another read showed there since. */
  linesOf(node) {
    const { run } = this.app, now = this.steps[this.at], own = new Map();
    const soft = ["ok", "fail", "info", "info"].map(name => theme[`${name}-soft`]);
    this.steps.slice(0, this.at + 1).forEach((step, i) => {
      if (step.op === undefined || this.nodeOf(step.op) !== node) return;
      own.delete(step.op);
      const who = `process ${processText(run.process[step.op])}`, outcome = run.outcome[step.op];
      const text = step.kind === "ask" ? `${who} asks: ${step.asked}` : `${who}: ${step.did}${outcome || !step.did.includes("→") ? `, ${ANSWERS[outcome]}` : ""}`;
      own.set(step.op, { text, now: i === this.at, colour: i === this.at ? theme.shades[SHADE[outcome]] : theme.quiet, soft: soft[outcome], time: step.time });
    });
    const lines = [...own.values()].slice(-2), seen = run.meta.anomalies[this.nth].seen.findLast(([id, time]) => id === node && time <= now.time);
    if (seen && !lines.some(line => line.time >= seen[1])) lines.push({ text: `last read here: ${seen[2]}`, colour: theme.quiet });
    return lines;
  }

  scene(width) {
    const { meta } = this.app.run, names = meta.nodes.length ? meta.nodes : ["system"], { time } = this.steps[this.at];
    const last = this.steps.slice(0, this.at + 1).findLast(step => step.op !== undefined), current = last ? this.nodeOf(last.op) : 0;
    const nodes = nodesShown(meta.nodes, this.asked, current).map(id => ({ id, lines: this.linesOf(id) }));
    return drawCluster({ names, nodes, bands: inForce(this.app.bands, time), carried: meta.carried, width, current });
  }

  draw() {
    if (!this.steps.length) return;
    this.picture.replaceChildren(this.scene(Math.max(280, Math.min(620, this.place.clientWidth || 440))));
    this.position.textContent = `step ${this.at + 1} of ${this.steps.length}`;
    [...this.list.children].forEach((item, i) => item.firstChild.setAttribute("aria-current", i === this.at ? "step" : "false"));
    const current = this.list.children[this.at];
    if (this.list.scrollHeight > this.list.clientHeight) this.list.scrollTop = current.offsetTop - this.list.offsetTop - 60;
  }

  /** What is drawn, with its sentence above and the step below. */
  sheet() {
    const width = 640, cluster = this.scene(width), tall = Number(cluster.getAttribute("height")), step = this.steps[this.at];
    // The margin on the right leaves room for a wider font where the picture is opened.
    const [lines, below] = [this.app.sentence(this.nth), `${this.moment(step.time)}: ${this.words(step)}`].map(words => wrap(words, width - 80));
    const top = 24 + 18 * lines.length, height = top + tall + 26 + 18 * below.length;
    const text = (y, words, more) => svg("text", { x: 20, y, fill: theme.ink, "font-size": 13, ...more }, words);
    cluster.setAttribute("y", top);
    return svg("svg", { viewBox: `0 0 ${width} ${height}`, width, height, "font-family": "system-ui, sans-serif" },
      svg("rect", { width, height, fill: theme.card }), ...lines.map((line, i) => text(26 + 18 * i, line, { "font-weight": 600 })), cluster,
      ...below.map((line, i) => text(top + tall + 16 + 18 * i, line)), text(height - 10, this.app.run.meta.id, { fill: theme.quiet, "font-size": 11 }));
  }

  /** Saves the picture to share it: as `svg`, or as `png` of twice the size. */
  async save(type) {
    const sheet = this.sheet(), source = "data:image/svg+xml;charset=utf-8," + encodeURIComponent(new XMLSerializer().serializeToString(sheet));
    const link = Object.assign(document.createElement("a"), { download: `anomaly-${this.nth + 1}-step-${this.at + 1}.${type}`, href: source });
    if (type === "png") {
      const image = new Image(), canvas = document.createElement("canvas");
      await new Promise((resolve, reject) => Object.assign(image, { onload: resolve, onerror: reject, src: source }));
      [canvas.width, canvas.height] = ["width", "height"].map(name => 2 * Number(sheet.getAttribute(name)));
      canvas.getContext("2d").drawImage(image, 0, 0, canvas.width, canvas.height);
      link.href = canvas.toDataURL("image/png");
    }
    link.click();
  }
}

/** Text in lines of at most so many pixels in the font of a headline, broken between words and within very long ones. */
function wrap(text, width) {
  const lines = [""], ruler = document.createElement("canvas").getContext("2d");
  ruler.font = "600 13px system-ui, sans-serif";
  for (const word of text.match(/\S{1,40}/gu) ?? []) {
    if (lines.at(-1) && ruler.measureText(`${lines.at(-1)} ${word}`).width > width) lines.push("");
    lines[lines.length - 1] += (lines.at(-1) ? " " : "") + word;
  }
  return lines;
}
