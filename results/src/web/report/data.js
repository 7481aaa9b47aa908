// The operations of the run, decoded from the binary columns that columns.rs writes.

const NULL = 0, INT = 1, TRUE = 2, FALSE = 3, TEXT = 4, PAIR = 5, SAME = 6, NONE = 7;
const OUTCOMES = ["ok", "fail", "info", "never completed"];
const OPEN = 3;

/** Reads unsigned integers of 7 bits a byte, from `at` on, until `out` is full. Always the same type of `out` keeps it fast. */
function readUnsigned(bytes, at, out) {
  for (let i = 0, n = out.length; i < n; i++) {
    let byte = bytes[at++], value = byte & 127;
    for (let scale = 128; byte > 127; scale *= 128) {
      byte = bytes[at++];
      value += (byte & 127) * scale;
    }
    out[i] = value;
  }
  return out;
}

const signed = n => n % 2 ? -(n + 1) / 2 : n / 2;

function bytesFromBase64(text) {
  if (Uint8Array.fromBase64) return Uint8Array.fromBase64(text);
  const raw = atob(text), bytes = new Uint8Array(raw.length);
  for (let i = 0; i < raw.length; i++) bytes[i] = raw.charCodeAt(i);
  return bytes;
}

/** Where each line of a text ends. */
function lineEndsOf(text) {
  let ends = new Uint32Array(1024), count = 0;
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) {
    if (count === ends.length) {
      const larger = new Uint32Array(2 * count);
      larger.set(ends);
      ends = larger;
    }
    ends[count++] = at;
  }
  return ends.subarray(0, count);
}

/** Columns of the operations by start, see `Columns` in columns.rs; `text` has a JSON text on each line. */
function decodeRun(meta, bytes, text) {
  const { layout } = meta, n = layout.ops, events = layout.events;
  const run = {
    n, meta, text, lineEnds: lineEndsOf(text), events, keyed: layout.keyed, keyCount: layout.keys, functions: layout.functions,
    start: new Float64Array(n), end: new Float64Array(n), first: new Uint32Array(n), last: new Uint32Array(n),
    process: new Uint32Array(n), f: new Uint16Array(n), outcome: new Uint8Array(n), alone: new Uint8Array(n),
    key: new Uint32Array(n), error: new Uint32Array(n), argTag: new Uint8Array(n), resTag: new Uint8Array(n),
    arg: new Float64Array(n), res: new Float64Array(n), pairs: [], opOfEvent: new Uint32Array(events).fill(n),
  };
  let at = 0;
  const places = layout.columns.map(length => { at += length; return at - length; }), scratch = new Float64Array(n);
  const [starts, spans, firsts, lasts, processes, kinds, tags, keys, errors, values] = places;
  const column = at => readUnsigned(bytes, at, scratch);
  run.process.set(column(processes));
  run.key.set(column(keys));
  run.last.set(column(lasts));
  layEvents(run, column(firsts));
  run.end.set(column(spans));
  layTimes(run, column(starts));
  layKinds(run, column(kinds));
  readValues(run, bytes, tags, errors, values);
  return run;
}

function layEvents({ n, first, last, opOfEvent }, steps) {
  for (let op = 0, event = 0; op < n; op++) {
    first[op] = event += signed(steps[op]);
    last[op] += event;
    opOfEvent[event] = opOfEvent[last[op]] = op;
  }
}

function layTimes({ n, start, end }, steps) {
  for (let op = 0, time = 0; op < n; op++) {
    start[op] = time += steps[op];
    end[op] += time;
  }
}

function layKinds({ n, f, alone, outcome }, kinds) {
  for (let op = 0; op < n; op++) {
    const kind = kinds[op];
    f[op] = Math.floor(kind / 8);
    alone[op] = kind >> 2 & 1;
    outcome[op] = kind & 3;
  }
}

/** An integer is told by its difference from the last one of its key. */
function readValues({ n, meta, key, argTag, resTag, arg, res, error, pairs }, bytes, tags, errors, values) {
  const near = new Float64Array(meta.layout.keys + 1);
  const next = () => {
    let byte = bytes[values++], value = byte & 127;
    for (let scale = 128; byte > 127; scale *= 128) {
      byte = bytes[values++];
      value += (byte & 127) * scale;
    }
    return value;
  };
  const value = (tag, slot) => {
    if (tag === INT) return near[slot] += signed(next());
    if (tag === TEXT) return next();
    if (tag === PAIR) return pairs.push(near[slot] + signed(next()), near[slot] + signed(next())) - 2;
    return 0;
  };
  let failures = 0;
  for (let op = 0; op < n; op++) {
    const tag = bytes[tags + op];
    argTag[op] = tag & 7;
    resTag[op] = tag >> 3 & 7;
    arg[op] = value(tag & 7, key[op]);
    res[op] = value(tag >> 3 & 7, key[op]);
    if (tag & 64) failures++;
  }
  const numbers = readUnsigned(bytes, errors, new Float64Array(failures));
  for (let op = 0, i = 0; i < failures; op++) if (bytes[tags + op] & 64) error[op] = 1 + numbers[i++];
}

/** Text of number `i`, with the `<` that the page had to hide. */
function textAt({ text, lineEnds }, i) {
  return text.slice(i ? lineEnds[i - 1] + 1 : 0, lineEnds[i] ?? 0).replace(/\\(\\|u003c)/g, (all, what) => what === "\\" ? all : "<");
}

const keyText = (run, key) => key ? textAt(run, key - 1) : "";

function errorText(run, op) {
  if (!run.error[op]) return "";
  const text = textAt(run, run.keyCount + run.error[op] - 1);
  return text.startsWith('"') && text.endsWith('"') ? text.slice(1, -1).replaceAll('\\"', '"') : text;
}

function valueText(run, tag, value) {
  switch (tag) {
    case INT: return String(value);
    case TRUE: return "true";
    case FALSE: return "false";
    case TEXT: return textAt(run, run.keyCount + value);
    case PAIR: return `[${run.pairs[value]},${run.pairs[value + 1]}]`;
    default: return "null";
  }
}

const argText = (run, op) => valueText(run, run.argTag[op], run.arg[op]);

function resText(run, op) {
  const tag = run.resTag[op];
  return tag === SAME ? argText(run, op) : tag === NONE ? "" : valueText(run, tag, run.res[op]);
}

const processText = process => process ? String(process - 1) : "nemesis";

/** The node that a process talks to: see `RunConfig::node_of`. */
function nodeOf(run, process) {
  const { concurrency, client_nodes: nodes, clients_move } = run.meta;
  if (!process || !concurrency || !nodes.length) return "";
  const id = process - 1, generation = clients_move ? Math.floor(id / concurrency) : 0;
  return nodes[(id % concurrency + generation) % nodes.length];
}

/** Rows of the timeline: see rows.js. `folded` has the nodes whose clients share one row. */
function layLanes(run, folded) {
  const { n, process, outcome, start, end } = run, lane = new Uint32Array(n);
  const { rows, rowOf: laneOf } = rowsOfProcesses(run, folded);
  const lanes = rows.map(row => ({ ...row, from: 0, to: 0, open: [] }));
  const next = new Uint32Array(lanes.length + 1);
  for (let op = 0; op < n; op++) next[(lane[op] = laneOf.get(process[op])) + 1]++;
  lanes.forEach((row, i) => { row.from = next[i]; row.to = next[i + 1] += next[i]; });
  // By lane the operations in order of start, and the latest end so far: both sorted, so both can be searched.
  const list = new Uint32Array(n), reach = new Float64Array(n), latest = new Float64Array(lanes.length);
  for (let op = 0; op < n; op++) {
    const row = lane[op], at = next[row]++;
    if (outcome[op] === OPEN) lanes[row].open.push(op);
    list[at] = op;
    reach[at] = latest[row] = Math.max(latest[row], outcome[op] === OPEN ? start[op] : end[op]);
  }
  Object.assign(run, { lanes, lane, list, reach });
}

/** The first index in `[from, to)` whose value, by `at`, is at least `wanted`. */
function lowerBound(array, from, to, wanted, at) {
  while (from < to) {
    const middle = from + to >>> 1;
    if ((at ? array[at[middle]] : array[middle]) < wanted) from = middle + 1; else to = middle;
  }
  return from;
}

/** Positions in `run.list` of a lane's operations that are partly within a time. */
function visible(run, lane, from, to) {
  const first = lowerBound(run.reach, lane.from, lane.to, from);
  return [first, lowerBound(run.start, first, lane.to, to, run.list)];
}

/** Client operations in order of their ends. */
function orderByEnd(run) {
  const { n, events, opOfEvent, last, process, outcome, end } = run, order = new Uint32Array(n);
  let count = 0, sorted = true, latest = 0;
  for (let event = 0; event < events; event++) {
    const op = opOfEvent[event];
    if (op >= n || last[op] !== event || !process[op] || outcome[op] === OPEN) continue;
    if (end[op] < latest) sorted = false;
    latest = end[op];
    order[count++] = op;
  }
  run.byEnd = order.subarray(0, count);
  if (!sorted) run.byEnd.sort((a, b) => end[a] - end[b]);
}

/** A length of time in three digits. */
function span(ns) {
  const [value, unit] = ns < 1e3 ? [ns, "ns"] : ns < 1e6 ? [ns / 1e3, "µs"] : ns < 1e9 ? [ns / 1e6, "ms"] : [ns / 1e9, "s"];
  return `${unit === "ns" || value >= 100 ? value.toFixed(0) : value >= 10 ? value.toFixed(1) : value.toFixed(2)} ${unit}`;
}

/** Whether events have times. Where they have none they are counted, and each counts as a nanosecond. */
const clock = { timed: true };

/** A moment with as many digits as `resolution`, in nanoseconds, deserves. */
function moment(ns, resolution = 1e6) {
  if (!clock.timed) return `event ${count(Math.round(ns))}`;
  const digits = Math.max(0, Math.min(9, Math.ceil(9 - Math.log10(Math.max(1, resolution)) - 1e-9)));
  return `${(ns / 1e9).toFixed(digits)} s`;
}

const count = n => n.toLocaleString("en-US");
