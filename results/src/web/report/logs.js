// The log viewer: the lines of all nodes in order of time, filtered, and shown one page at a time.

const LOG_PAGE = 200;

class Logs {
  /**
   * @param {any} app
   * @param {any} columns The columns that `log_columns` in lanes.rs writes.
   */
  constructor(app, columns) {
    this.app = app;
    /** @type {number[]} Microseconds. */
    this.times = columns.times;
    /** @type {number[]} */
    this.nodes = columns.nodes;
    /** @type {number[]} */
    this.levels = columns.levels;
    /** @type {string[]} */
    this.texts = columns.texts;
    /** @type {string[] | null} The texts in lower case, from the first search on. */
    this.lowered = null;
    /** @type {number[][]} The lines of each level above 0. */
    this.marks = [[], [], []];
    this.levels.forEach((level, line) => { if (level) this.marks[level].push(line); });
    /** @type {number[]} The lines that pass the filters. */
    this.matches = [];
    /** The position in `matches` of the first line of the page. */
    this.first = 0;
    if (this.texts.length) this.listen();
  }

  /** @param {string} name */
  control(name) { return /** @type {HTMLInputElement} */ (document.getElementById(`log-${name}`)); }

  /**
   * The time of a line in nanoseconds.
   * @param {number} line
   */
  time(line) { return this.times[line] * 1e3; }

  listen() {
    for (const [name, type] of [["node", "change"], ["level", "change"], ["text", "input"]]) {
      this.control(name).addEventListener(type, () => { this.filter(); this.showPage(0); });
    }
    this.control("earlier").addEventListener("click", () => this.showPage(this.first - LOG_PAGE));
    this.control("later").addEventListener("click", () => this.showPage(this.first + LOG_PAGE));
    for (const button of document.querySelectorAll("[data-logs-from]")) {
      button.addEventListener("click", () => this.showAt(Number(button.getAttribute("data-logs-from")), -1));
    }
    this.filter();
    this.showPage(this.positionOf(0));
  }

  filter() {
    const node = this.control("node").value, level = Number(this.control("level").value);
    const text = this.control("text").value.toLowerCase(), wanted = node === "" ? -1 : Number(node);
    if (text) this.lowered ??= this.texts.map(line => line.toLowerCase());
    this.matches = [];
    for (let line = 0; line < this.texts.length; line++) {
      if (this.levels[line] < level || (wanted >= 0 && this.nodes[line] !== wanted)) continue;
      if (!text || this.lowered?.[line].includes(text)) this.matches.push(line);
    }
  }

  /**
   * The position of the first match at or after a time.
   * @param {number} ns
   * @returns {number}
   */
  positionOf(ns) { return lowerBound(this.times, 0, this.matches.length, Math.round(ns / 1e3), this.matches); }

  /**
   * Shows the page that has this position at its top, or the last page.
   * @param {number} position
   */
  showPage(position) {
    const { matches } = this, list = this.control("list");
    this.first = Math.max(0, Math.min(position, matches.length - LOG_PAGE));
    const page = matches.slice(this.first, this.first + LOG_PAGE), items = page.map(line => this.item(line));
    list.replaceChildren(...items);
    const top = items[Math.min(position - this.first, items.length - 1)];
    list.scrollTop = top ? top.offsetTop - items[0].offsetTop : 0;
    const range = page.length < matches.length ? `${count(this.first + 1)} to ${count(this.first + page.length)} of ` : "";
    this.control("count").textContent = `${range}${count(matches.length)} ${matches.length === 1 ? "line" : "lines"}`;
    this.control("earlier").hidden = this.first === 0;
    this.control("later").hidden = this.first + LOG_PAGE >= matches.length;
    return top;
  }

  /** @param {number} line */
  item(line) {
    const [item, time, node, text] = ["li", "button", "b", "code"].map(tag => document.createElement(tag));
    item.className = ["", "warn", "error"][this.levels[line]];
    time.className = "link";
    time.textContent = `${(this.time(line) / 1e9).toFixed(3)} s`;
    time.title = "Show this moment on the timeline";
    time.addEventListener("click", () => {
      this.app.cursor = Math.max(0, this.time(line));
      this.app.axis.frameAround(this.time(line) - 25e7, this.time(line) + 25e7);
      this.app.showTimeline();
    });
    node.textContent = this.app.run.meta.nodes[this.nodes[line]];
    text.textContent = this.texts[line];
    item.append(time, node, text);
    return item;
  }

  /**
   * Clears the filters, and shows the lines of a node, or of all nodes for -1, from a time on.
   * @param {number} ns
   * @param {number} node
   */
  showAt(ns, node) {
    if (!this.texts.length) return;
    this.control("node").value = node < 0 ? "" : String(node);
    this.control("level").value = "0";
    this.control("text").value = "";
    this.filter();
    this.showPage(this.positionOf(ns))?.setAttribute("aria-current", "true");
    document.getElementById("logs")?.scrollIntoView({ block: "start" });
  }

  /**
   * The error of a node near a time, or else its warning there, or -1.
   * @param {number} node
   * @param {number} ns
   * @param {number} reach
   */
  markNear(node, ns, reach) {
    const isNear = (/** @type {number} */ line) => this.nodes[line] === node && Math.abs(this.time(line) - ns) <= reach;
    return this.marks[2].find(isNear) ?? this.marks[1].find(isNear) ?? -1;
  }
}
