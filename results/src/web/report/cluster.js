// The cluster at one moment of a replay: its nodes, the links between them, what clients asked and what they heard.

const NODES_SHOWN = 9, NODE_X = 72, TEXT_X = 104;
const DOWN = "down", PAUSED = "paused";
/** What a fault makes of a node. Others are called by their names, and those of links are drawn there. */
const CONDITIONS = {
  kill: DOWN, term: DOWN, power: DOWN, "crash-loop": DOWN, replace: DOWN, pause: PAUSED, restart: "restarting", rolling: "restarting",
  partition: "", packets: "", regions: "",
};

/** The width of a text in a picture. */
function widthOf(text, bold) {
  const ctx = widthOf.ctx ??= new OffscreenCanvas(1, 1).getContext("2d");
  ctx.font = `${bold ? 600 : 400} 12px system-ui, sans-serif`;
  return ctx.measureText(text).width;
}

function svg(tag, attributes = {}, ...children) {
  const node = document.createElementNS(document.querySelector("svg").namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

/** Faults in force at a time. */
const inForce = (bands, time) => bands.filter(band => !band.failed && band.start_ns <= time && (time < band.end_ns || !band.healed));

/** The nodes to draw: those that the operations asked come first where there are many. */
function nodesShown(names, asked) {
  const all = names.length ? names : ["system"];
  if (all.length <= NODES_SHOWN) return all.map((_, i) => i);
  const rest = all.map((_, i) => i).filter(i => !asked.has(i));
  return [...asked, ...rest].slice(0, NODES_SHOWN).sort((a, b) => a - b);
}

/** Draws `nodes`, each with its `lines` of text, and the faults in force as an element of so many pixels in width. */
function drawCluster({ names, nodes, bands, width }) {
  const rows = [];
  let y = 6;
  for (const node of nodes) {
    const height = Math.max(44, 14 + 17 * node.lines.length + (names[node.id].length > 3 ? 17 : 0));
    rows.push({ ...node, name: names[node.id], y: y + height / 2, height });
    y += height + 8;
  }
  const root = svg("svg", {
    viewBox: `0 0 ${width} ${y}`, width, height: y, role: "img", "font-family": "system-ui, sans-serif", "font-size": 12,
  });
  drawLinks(root, rows, bands);
  for (const row of rows) drawNode(root, row, bands, width);
  return root;
}

function drawLinks(root, rows, bands) {
  const pairs = field => new Set(bands.flatMap(band => (band[field] ?? []).map(pair => pair.join())));
  const cuts = pairs("cuts"), disturbs = pairs("disturbs");
  for (let i = 0; i < rows.length; i++) {
    for (let j = i + 1; j < rows.length; j++) {
      const [a, b] = [rows[i], rows[j]], ways = [`${a.id},${b.id}`, `${b.id},${a.id}`];
      const cut = ways.filter(way => cuts.has(way)).length, disturbed = ways.some(way => disturbs.has(way));
      const bend = j - i === 1 ? 0 : 12 + 32 * (j - i - 1) / Math.max(1, rows.length - 2), x = NODE_X - (bend ? 14 : 0);
      const path = `M${x} ${a.y}C${x - bend * 1.33} ${a.y} ${x - bend * 1.33} ${b.y} ${x} ${b.y}`;
      const line = svg("path", { d: path, fill: "none", stroke: cut ? theme.bad : disturbed ? theme.fail : theme.quiet, "stroke-width": cut ? 2 : 1.25 });
      if (cut || disturbed) line.setAttribute("stroke-dasharray", cut ? "4 4" : "1 4");
      const says = cut === 2 ? "no messages pass" : cut ? `messages pass in one direction only: ${a.name} and ${b.name}` : disturbed ? "packets are lost, late or changed" : "connected";
      line.append(svg("title", {}, says));
      root.append(line);
      if (!cut) continue;
      const [mx, my] = [x - bend, (a.y + b.y) / 2];
      root.append(svg("circle", { cx: mx, cy: my, r: 7, fill: theme.card }), svg("path", {
        d: cut === 2 ? `M${mx - 4} ${my - 4}l8 8m0-8l-8 8` : `M${mx - 4} ${my - 4}l8 8`, stroke: theme.bad, "stroke-width": 2.25, "stroke-linecap": "round",
      }));
    }
  }
}

function drawNode(root, row, bands, width) {
  const conditions = bands.filter(band => band.nodes.includes(row.name)).map(band => CONDITIONS[band.fault] ?? band.fault);
  const state = [...new Set(conditions)].filter(Boolean).join(", "), gone = conditions.includes(DOWN), still = gone || conditions.includes(PAUSED);
  const short = row.name.length <= 3;
  root.append(svg("circle", {
    cx: NODE_X, cy: row.y, r: 16, fill: still ? theme.sunken : theme.card, stroke: gone ? theme.bad : still ? theme.fail : theme.ink, "stroke-width": 1.75,
    ...(gone ? { "stroke-dasharray": "3 3" } : {}),
  }), svg("text", { x: NODE_X, y: row.y + 4.5, "text-anchor": "middle", "font-weight": 600, fill: still ? theme.quiet : theme.ink }, short ? row.name : gone ? "✕" : still ? "‖" : "●"));
  const lines = [...row.lines];
  if (!short || state) lines.unshift({ text: [short ? "" : row.name, state].filter(Boolean).join(" · "), strong: !short, colour: state ? theme.bad : theme.ink });
  lines.forEach((line, i) => {
    const y = row.y + (i - (lines.length - 1) / 2) * 18;
    let text = line.text;
    while (text.length > 2 && widthOf(text, line.now) > width - TEXT_X - 12) text = text.slice(0, -2) + "…";
    if (line.now) {
      root.append(svg("rect", {
        x: TEXT_X - 8, y: y - 11, width: widthOf(text, true) + 16, height: 20, rx: 10, fill: line.soft, stroke: line.colour,
      }), svg("path", { d: `M${TEXT_X - 8} ${y}L${NODE_X + 18} ${row.y}`, stroke: line.colour, "stroke-width": 1.5 }));
    }
    root.append(svg("text", { x: TEXT_X, y: y + 3.5, fill: line.now || line.strong ? theme.ink : line.colour ?? theme.quiet, "font-weight": line.now || line.strong ? 600 : 400 },
      text, svg("title", {}, line.text)));
  });
}
