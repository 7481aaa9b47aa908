// Restricting the page to some operations: filters and search.

/** Restricts the page to some operations. Calls `done` with a column of 0 and 1, or null for all. */
class Filter {
  constructor(run, done) {
    Object.assign(this, { run, done });
    this.f = -1;
    this.process = this.key = this.text = "";
    this.outcomes = [true, true, true];
  }

  apply() {
    const { run } = this, tests = this.tests();
    if (!tests.length) return this.done(null, run.n);
    const shown = new Uint8Array(run.n).fill(1);
    let matched = 0;
    for (const test of tests) for (let op = 0; op < run.n; op++) if (shown[op] && !test(op)) shown[op] = 0;
    for (const one of shown) matched += one;
    this.done(shown, matched);
  }

  /** What an operation must pass, cheap tests first. */
  tests() {
    const { run, f, outcomes } = this, process = this.process.trim(), key = this.key.trim(), tests = [];
    if (!outcomes.every(Boolean)) tests.push(op => outcomes[SHADE[run.outcome[op]]]);
    if (f >= 0) tests.push(op => run.f[op] === f);
    if (process) {
      const who = process === "nemesis" ? 0 : /^\d+$/.test(process) ? Number(process) + 1 : -1;
      tests.push(op => run.process[op] === who);
    }
    if (key && !run.keyed) tests.push(touchesKey(run, key));
    else if (key) {
      const keys = new Set();
      for (let i = 1; i <= run.keyCount; i++) if ([key, JSON.stringify(key)].includes(keyText(run, i))) keys.add(i);
      tests.push(op => keys.has(run.key[op]));
    }
    for (const word of wordsOf(this.text)) tests.push(hasWord(run, word));
    return tests;
  }
}

function listenToFilters(app) {
  const { run } = app, filter = app.filter, byId = id => document.getElementById(id);
  run.functions.forEach((name, i) => byId("by-f").append(new Option(name, i)));
  byId("by-key-label").hidden = !run.keyed && !/^\[\["[a-z]+",[^,\]]+,/m.test(run.text);
  for (let key = 1; key <= Math.min(run.keyCount, 500); key++) byId("keys").append(new Option(keyText(run, key)));
  byId("by-f").addEventListener("change", event => {
    filter.f = event.target.value === "" ? -1 : Number(event.target.value);
    filter.apply();
  });
  let timer = 0;
  for (const name of ["process", "key", "text"]) {
    byId(`by-${name}`).addEventListener("input", event => {
      filter[name] = event.target.value;
      clearTimeout(timer);
      timer = setTimeout(() => filter.apply(), run.n > 1e5 ? 120 : 0);
    });
  }
  byId("by-text").addEventListener("keydown", event => {
    if (event.key === "Enter") app.nextMatch(event.shiftKey ? -1 : 1);
  });
  for (const button of document.querySelectorAll("[data-outcome]")) {
    button.addEventListener("click", () => {
      const on = filter.outcomes[button.dataset.outcome] = button.getAttribute("aria-pressed") === "false";
      button.setAttribute("aria-pressed", on);
      filter.apply();
    });
  }
}
