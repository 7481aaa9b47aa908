// What all pages share. Texts of runs reach a page as text nodes only.

const data = JSON.parse(document.getElementById("data").textContent);
const isWritable = "writable" in document.body.dataset;

function make(tag, properties = {}, ...children) {
  const node = Object.assign(document.createElement(tag), properties);
  node.append(...children);
  return node;
}

const count = n => n.toLocaleString("en-US");

function duration(ns) {
  if (ns < 1e6) return `${(ns / 1e3).toFixed(0)} µs`;
  if (ns < 1e9) return `${(ns / 1e6).toPrecision(3)} ms`;
  const seconds = ns / 1e9;
  return seconds < 60 ? `${seconds.toFixed(1)} s` : `${Math.floor(seconds / 60)} min ${Math.floor(seconds % 60)} s`;
}

function ago(started) {
  const seconds = (Date.now() - Date.parse(started)) / 1000;
  if (!(seconds >= 0)) return started.slice(0, 10);
  for (const [length, unit] of [[86400, "day"], [3600, "hour"], [60, "minute"]]) {
    const n = Math.floor(seconds / length);
    if (n) return n > 30 && unit === "day" ? started.slice(0, 10) : `${n} ${unit}${n === 1 ? "" : "s"} ago`;
  }
  return "just now";
}

const word = status => make("span", { className: `word ${status}`, textContent: status });
const runPath = id => `/run/${encodeURIComponent(id)}`;
const reportPath = id => `/runs/${encodeURIComponent(id)}/report.html`;

/** Asks the server, and throws its text where it refuses. */
async function ask(path, options) {
  const response = await fetch(path, options);
  const text = await response.text();
  if (!response.ok) throw new Error(text.trim() || response.statusText);
  return text;
}

function say(text) {
  document.getElementById("state").textContent = text;
}

/** Removes runs after a question. Returns whether all are gone. */
async function remove(ids) {
  const what = ids.length === 1 ? `the run ${ids[0]}` : `${ids.length} runs`;
  if (!confirm(`Delete ${what} with all files?`)) return false;
  try {
    for (const id of ids) await ask(`/api/runs/${encodeURIComponent(id)}`, { method: "DELETE" });
    return true;
  } catch (error) {
    say(error.message);
    return false;
  }
}

// The choice of dark or light on a report holds here too.
try { document.documentElement.dataset.theme = localStorage.getItem("squall-theme") ?? ""; } catch { /* Private windows keep nothing. */ }
