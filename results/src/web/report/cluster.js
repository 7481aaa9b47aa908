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

/** A name that fits into this width. Its middle is left out, because the ends tell replicas and services apart. */
function fitted(ctx, name, width) {
  let text = name;
  for (let kept = name.length - 1; kept > 2 && ctx.measureText(text).width > width; kept--) {
    text = `${name.slice(0, kept >> 1)}…${name.slice((kept >> 1) - kept)}`;
  }
  return text;
}

function svg(tag, attributes = {}, ...children) {
  const node = document.createElementNS(document.querySelector("svg").namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) node.setAttribute(name, value);
  node.append(...children);
  return node;
}

/** Faults in force at a time. */
const inForce = (bands, time) => bands.filter(band => !band.failed && band.start_ns <= time && (time < band.end_ns || !band.healed));

/** Whether a set of links has the one from one node to another: see `links` in bands.rs. */
const hasLink = (links, from, to) => parseInt(links?.[to]?.[from >> 2], 16) >> (from & 3) & 1;

/** Whether one of the faults `cuts` or `disturbs` the link from one node to another. */
const affects = (bands, field, from, to) => bands.some(band => hasLink(band[field], from, to));

/** The conditions that faults have put a node in. */
const conditionsOf = (bands, name) => bands.filter(band => band.nodes.includes(name)).map(band => CONDITIONS[band.fault] ?? band.fault);

/** The nodes that get a row. Of many, only those that the operations asked, and always the `current` one. */
function nodesShown(names, asked, current) {
  const all = names.length ? names : ["system"];
  if (all.length <= NODES_SHOWN) return all.map((_, i) => i);
  return [...new Set([current, ...asked])].slice(0, NODES_SHOWN).sort((a, b) => a - b);
}

/** Draws `nodes`, each with its `lines` of text, and the faults in force as an element of so many pixels in width.
 * `carried` has the links that carried traffic, if packets were counted; only those are drawn. */
function drawCluster({ names, nodes, bands, carried, width, current }) {
  const rows = [];
  let y = 6;
  for (const node of nodes) {
    const height = Math.max(44, 14 + 17 * node.lines.length + (names[node.id].length > 3 ? 17 : 0));
    rows.push({ ...node, name: names[node.id], y: y + height / 2, height });
    y += height + 8;
  }
  const map = names.length > NODES_SHOWN ? drawMap(names, bands, current, y, width) : null;
  y += map?.height ?? 0;
  const root = svg("svg", {
    viewBox: `0 0 ${width} ${y}`, width, height: y, role: "img", "font-family": "system-ui, sans-serif", "font-size": 12,
  });
  drawLinks(root, rows, bands, carried);
  for (const row of rows) drawNode(root, row, bands, width);
  if (map) root.append(map.element);
  return root;
}

/** All nodes of a large cluster as a grid from `top` down, as the node `from` sees them, with a legend that counts. */
function drawMap(names, bands, from, top, width) {
  const CELL = 26, ROW = 21, MARGIN = 12, fit = Math.floor((width - 2 * MARGIN) / CELL), columns = Math.min(20, fit - fit % 5);
  const plain = { fill: theme.card, stroke: theme.line };
  const looks = {
    [DOWN]: { fill: theme.sunken, stroke: theme.bad, "stroke-dasharray": "3 2" }, [PAUSED]: { fill: theme.sunken, stroke: theme.fail, "stroke-dasharray": "3 2" },
    "cut off": { fill: theme.bad, "fill-opacity": .22, stroke: theme.bad }, "cut one way": { fill: theme.card, stroke: theme.bad },
    "packets disturbed": { fill: theme["fail-soft"], stroke: theme.fail }, "other fault": { fill: theme["info-soft"], stroke: theme.info }, connected: plain,
  };
  const element = svg("g", { class: "map" }, svg("text", { x: MARGIN, y: top + 10, fill: theme.quiet }, `All ${names.length} nodes, as ${names[from]} sees them`));
  const counts = new Map(Object.keys(looks).map(state => [state, 0]));
  names.forEach((name, id) => {
    const conditions = conditionsOf(bands, name).filter(Boolean), ways = field => affects(bands, field, from, id) + affects(bands, field, id, from);
    const link = ["", "cut one way", "cut off"][ways("cuts")] || (ways("disturbs") ? "packets disturbed" : "");
    const state = [DOWN, PAUSED].find(still => conditions.includes(still)) ?? (link || (conditions.length ? "other fault" : "connected"));
    const x = MARGIN + id % columns * CELL, y = top + 18 + Math.floor(id / columns) * ROW, own = id === from;
    if (!own) counts.set(state, counts.get(state) + 1);
    element.append(svg("g", {},
      svg("title", {}, `${name}: ${[...new Set([...conditions, link])].filter(Boolean).join(", ") || "connected"}`),
      svg("rect", { x, y, width: CELL - 3, height: ROW - 3, rx: 4, ...looks[state], ...(own ? { stroke: theme.ink, "stroke-width": 2 } : {}) }),
      svg("text", { x: x + (CELL - 3) / 2, y: y + 12.5, "text-anchor": "middle", "font-size": 10, "font-weight": own ? 600 : 400, fill: theme.ink }, id + 1)));
  });
  let x = MARGIN, y = top + 24 + Math.ceil(names.length / columns) * ROW;
  for (const [state, count] of [...counts].filter(([, count]) => count)) {
    const text = `${count} ${state}`, wide = widthOf(text) + 30;
    if (x > MARGIN && x + wide > width) [x, y] = [MARGIN, y + 18];
    element.append(svg("rect", { x, y, width: 11, height: 11, rx: 3, ...looks[state] }), svg("text", { x: x + 16, y: y + 10, fill: theme.quiet }, text));
    x += wide;
  }
  return { element, height: y + 22 - top };
}

function drawLinks(root, rows, bands, carried) {
  for (let i = 0; i < rows.length; i++) {
    for (let j = i + 1; j < rows.length; j++) {
      const [a, b] = [rows[i], rows[j]], ways = [[a.id, b.id], [b.id, a.id]];
      if (carried && !ways.some(way => hasLink(carried, ...way))) continue;
      const cut = ways.filter(way => affects(bands, "cuts", ...way)).length, disturbed = ways.some(way => affects(bands, "disturbs", ...way));
      const bend = j - i === 1 ? 0 : 12 + 32 * (j - i - 1) / Math.max(1, rows.length - 2), x = NODE_X - (bend ? 14 : 0);
      const path = `M${x} ${a.y}C${x - bend * 1.33} ${a.y} ${x - bend * 1.33} ${b.y} ${x} ${b.y}`;
      const line = svg("path", { class: "wire", d: path, fill: "none", stroke: cut ? theme.bad : disturbed ? theme.fail : theme.quiet, "stroke-width": cut ? 2 : 1.25 });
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
  const conditions = conditionsOf(bands, row.name);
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
