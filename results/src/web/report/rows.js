// Assigns the processes to the rows of the timeline: grouped by node where nodes are known, and else by thread.

/** With more rows than this, the clients of each node share one row at first. */
const ROWS_UNFOLDED = 24;

/**
 * @typedef {object} Row
 * @property {string} name
 * @property {string} node The node of its clients, or the empty string.
 */

/**
 * The processes in the order of their first operations, each with the times of that start and of its last end.
 * @param {any} run
 * @returns {Map<number, number[]>}
 */
function livesOfProcesses(run) {
  const { n, process, outcome, start, end } = run, lives = new Map();
  for (let op = 0; op < n; op++) {
    const last = outcome[op] === OPEN ? start[op] : end[op], life = lives.get(process[op]);
    if (life) life[1] = Math.max(life[1], last);
    else lives.set(process[op], [start[op], last]);
  }
  return lives;
}

/**
 * The rows, and the row of each process. Processes of one node share a row if their lives do not overlap.
 * @param {any} run
 * @param {Set<string>} folded
 */
function rowsOfProcesses(run, folded) {
  run.lives ??= livesOfProcesses(run);
  const { concurrency, client_nodes: nodes } = run.meta;
  /** @type {Map<number, number[]>} For each group, the time at which each of its rows is free. */
  const groups = new Map();
  /** @type {number[][]} Each process with its group and its row there. */
  const places = [];
  for (const [process, [from, to]] of run.lives) {
    const node = nodeOf(run, process), thread = concurrency ? (process - 1) % concurrency : process - 1;
    const group = !process ? -1 : node ? nodes.indexOf(node) : thread, ends = groups.get(group) ?? [];
    const free = !node || folded.has(node) ? 0 : ends.findIndex(end => end <= from), row = free < 0 ? ends.length : free;
    ends[row] = to;
    groups.set(group, ends);
    places.push([process, group, row]);
  }
  /** @type {Row[]} */
  const rows = [];
  const firstRow = new Map();
  for (const [group, ends] of [...groups].sort((a, b) => a[0] - b[0])) {
    const node = group >= 0 && concurrency ? nodes[group] ?? "" : "";
    const name = group < 0 ? "nemesis" : node ? `${folded.has(node) ? "▸" : "▾"} ${node}` : String(group);
    firstRow.set(group, rows.length);
    for (let row = 0; row < ends.length; row++) rows.push({ name: row ? "" : name, node });
  }
  return { rows, rowOf: new Map(places.map(([process, group, row]) => [process, firstRow.get(group) + row])) };
}

/**
 * The nodes whose rows are folded when the page opens.
 * @param {any} run
 * @returns {Set<string>}
 */
function foldedAtFirst(run) {
  return new Set(rowsOfProcesses(run, new Set()).rows.length > ROWS_UNFOLDED ? run.meta.nodes : []);
}
