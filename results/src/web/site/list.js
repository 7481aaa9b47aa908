// The list of runs: fetched every two seconds while it is looked at, sorted and filtered here.

const EVERY_MS = 2000, SHOWN_MAX = 2000;
const SEVERITY = { invalid: 0, unknown: 1, running: 2, refused: 3, incomplete: 4, valid: 5 };
const query = new URLSearchParams(location.search);
const view = { sort: "id", down: true, text: query.get("q") ?? "", hidden: new Set(), chosen: new Set() };
let runs = [], shown = [], last = "";

const SORTS = {
  status: run => SEVERITY[run.status], target: run => `${run.project ?? run.target} ${run.workload}`, summary: run => run.summary,
  nemeses: run => run.nemeses.join(), ops: run => run.totals?.ops ?? -1, p99: run => run.p99_ns ?? -1,
  duration: run => run.totals?.duration_ns ?? -1, id: run => run.id,
};

const labels = run => (run.labels ?? []).map(label => make("span", { className: "label", textContent: label }));

/** The kinds of the anomalies and the worst one in a sentence; else the summary, or why the run was refused. */
function found(run) {
  const parts = run.anomalies.length ? [run.anomalies.join(", ")] : [];
  const why = run.sentence || run.summary;
  if (why) parts.push(make("span", { className: "why", textContent: why, title: why }));
  return parts;
}

/** A link to the trials on a run, which the list leaves out unless it is searched. */
function trials(run) {
  const number = runs.filter(other => other.trial_of === run.id).length;
  const href = `/?${new URLSearchParams({ q: run.id })}`;
  return number ? [make("a", { className: "label", href, textContent: `${number} ${number === 1 ? "trial" : "trials"}` })] : [];
}

function row(run) {
  // A report says little of a run without a verdict.
  const judged = run.cut_off || ["valid", "invalid", "unknown"].includes(run.status);
  const href = judged ? reportPath(run.id) : runPath(run.id);
  const link = make("a", { className: "run", href, textContent: run.target ? `${run.project ?? run.target} · ${run.workload}` : "unreadable run.toml" });
  const choice = make("input", { type: "checkbox", checked: view.chosen.has(run.id), ariaLabel: `Select ${run.id}` });
  choice.addEventListener("change", () => {
    if (choice.checked) view.chosen.add(run.id); else view.chosen.delete(run.id);
    showChosen();
  });
  const { totals } = run;
  const tr = make("tr", {},
    make("td", {}, choice),
    make("td", {}, word(run.status)),
    make("td", {}, link, " ", ...labels(run), ...trials(run), make("a", { className: "id", href: runPath(run.id), textContent: run.id, title: "Notes, files and the command of this run" }),
      make("span", { className: "narrow" }, ...(run.status === "valid" ? [] : found(run)))),
    make("td", { className: "wide" }, ...found(run)),
    make("td", { className: "wide", textContent: run.nemeses.join(", ") }),
    make("td", { className: "n wide", textContent: totals ? count(totals.ops) : "–" }),
    make("td", { className: "n wide", textContent: run.p99_ns ? duration(run.p99_ns) : "–" }),
    make("td", { className: "n wide", textContent: totals ? duration(totals.duration_ns) : "–" }),
    make("td", { className: "n", textContent: ago(run.started), title: run.started }));
  tr.addEventListener("click", event => { if (!event.target.closest("a, input") && !getSelection().toString()) location.href = href; });
  return tr;
}

function matches(run, words) {
  const texts = [run.id, run.trial_of ?? "", run.project ?? "", run.status, run.summary, run.sentence ?? "", run.target, run.workload, run.seed, run.note ?? "", ...(run.labels ?? []), ...run.nemeses, ...run.anomalies];
  const text = texts.join(" ").toLowerCase();
  return words.every(word => text.includes(word));
}

function showChosen() {
  const chosen = view.chosen.size;
  document.getElementById("chosen").hidden = chosen === 0;
  document.getElementById("chosen-count").textContent = `${chosen} selected`;
  document.getElementById("compare").disabled = chosen !== 2;
  document.getElementById("compare").title = chosen === 2 ? "" : "Select two runs";
  document.getElementById("delete").hidden = !isWritable;
  document.getElementById("all").checked = chosen > 0 && shown.every(run => view.chosen.has(run.id));
}

function show() {
  const words = view.text.toLowerCase().split(/\s+/).filter(Boolean), by = SORTS[view.sort], sign = view.down ? -1 : 1;
  const ids = new Set(runs.map(run => run.id));
  const found = runs.filter(run => words.length ? matches(run, words) : !ids.has(run.trial_of));
  for (const button of document.querySelectorAll("[data-status]")) {
    const number = found.filter(run => run.status === button.dataset.status).length;
    button.querySelector("span").textContent = number;
    button.hidden = !number && !["valid", "invalid", "unknown"].includes(button.dataset.status);
  }
  shown = found.filter(run => !view.hidden.has(run.status))
    .sort((a, b) => sign * (by(a) < by(b) ? -1 : by(a) > by(b) ? 1 : 0) || (a.id < b.id ? 1 : -1)).slice(0, SHOWN_MAX);
  document.querySelector("tbody").replaceChildren(...shown.map(row));
  const empty = document.getElementById("empty");
  empty.hidden = shown.length > 0;
  empty.textContent = runs.length ? "No run matches." : "No runs yet. `squall demo` makes one in under a minute.";
  showChosen();
}

async function refresh() {
  try {
    const text = await ask("/api/runs");
    say("");
    if (text === last) return;
    last = text;
    runs = JSON.parse(text);
    const known = new Set(runs.map(run => run.id));
    view.chosen.forEach(id => { if (!known.has(id)) view.chosen.delete(id); });
    show();
  } catch (error) {
    say(`not connected: ${error.message}`);
  }
}

for (const button of document.querySelectorAll("[data-sort]")) {
  button.addEventListener("click", () => {
    const { sort } = button.dataset;
    view.down = view.sort === sort ? !view.down : ["ops", "p99", "duration", "id"].includes(sort);
    view.sort = sort;
    for (const th of document.querySelectorAll("th")) th.removeAttribute("aria-sort");
    button.parentElement.setAttribute("aria-sort", view.down ? "descending" : "ascending");
    show();
  });
}
for (const button of document.querySelectorAll("[data-status]")) {
  button.addEventListener("click", () => {
    const { status } = button.dataset, hide = !view.hidden.delete(status);
    if (hide) view.hidden.add(status);
    button.setAttribute("aria-pressed", !hide);
    show();
  });
}
document.getElementById("all").addEventListener("change", event => {
  view.chosen = new Set(event.target.checked ? shown.map(run => run.id) : []);
  show();
});
document.getElementById("clear").addEventListener("click", () => { view.chosen.clear(); show(); });
document.getElementById("compare").addEventListener("click", () => {
  // The older run is on the left.
  const [a, b] = [...view.chosen].sort();
  location.href = `/compare?${new URLSearchParams({ a, b })}`;
});
document.getElementById("delete").addEventListener("click", async () => { await remove([...view.chosen]); refresh(); });

const search = document.getElementById("search");
search.value = view.text;
search.addEventListener("input", () => { view.text = search.value; show(); });
document.addEventListener("keydown", event => {
  if (event.key === "/" && event.target !== search) { event.preventDefault(); search.focus(); }
});
document.addEventListener("visibilitychange", () => { if (!document.hidden) refresh(); });
setInterval(() => { if (!document.hidden) refresh(); }, EVERY_MS);
refresh();
