// One run: how it was started, what people noted, its files, and, while it is running, what happens.

const id = decodeURIComponent(location.pathname.split("/")[2]);
const byId = name => document.getElementById(name);
const form = byId("remarks");

// A long history takes time to read: the server is asked again after several times as long.
const PAUSE_MS = 1000, PAUSE_FACTOR = 4;

function size(bytes) {
  const units = ["B", "kB", "MB", "GB"];
  let at = 0;
  while (bytes >= 1000 && at < 3) { bytes /= 1000; at += 1; }
  return `${at ? bytes.toFixed(1) : bytes} ${units[at]}`;
}

function coverage({ ops, ok, fail, info, duration_ns: ns, p99_ns: p99, faults, faults_confirmed: confirmed }, mismatches) {
  const among = mismatches ? ` (${count(mismatches)} cas ${mismatches === 1 ? "mismatch" : "mismatches"})` : "";
  const parts = [`${count(ops)} ${ops === 1 ? "op" : "ops"} in ${duration(ns)}: ${count(ok)} ok, ${count(fail)} fail${among}, ${count(info)} info`];
  if (p99) parts.push(`p99 ${duration(p99)}`);
  if (faults) parts.push(`${faults} ${faults === 1 ? "fault" : "faults"}, ${confirmed === faults ? "all" : confirmed} confirmed`);
  return parts.join("; ");
}

function show(run) {
  const { summary, again, notes, files, totals, activity, before } = run;
  document.title = `${summary.status}: ${id}`;
  byId("status").replaceChildren(word(summary.status));
  byId("summary").textContent = summary.sentence || summary.summary;
  byId("totals").textContent = totals.ops ? coverage(totals, run.mismatches) : "No client operation is recorded.";
  byId("again").textContent = again;
  byId("report").hidden = summary.status === "running";
  byId("before").hidden = !before;
  if (before) byId("before").href = `/compare?${new URLSearchParams({ a: before, b: id })}`;
  byId("delete").hidden = !isWritable || summary.status === "running";
  byId("notes").replaceChildren(...notes.map(note => make("li", { textContent: note })));
  byId("files").replaceChildren(...files.map(({ path, bytes }) => {
    const href = `/runs/${encodeURIComponent(id)}/${path.split("/").map(encodeURIComponent).join("/")}`;
    return make("li", {}, make("a", { href, textContent: path }), make("span", { textContent: size(bytes) }));
  }));
  if (activity.ok.length) draw(byId("chart"), activity);
  return summary.status === "running";
}

async function refresh(isFirst) {
  const began = performance.now();
  try {
    const run = JSON.parse(await ask(`/api/runs/${encodeURIComponent(id)}`));
    say("");
    if (isFirst) {
      form.labels.value = (run.summary.labels ?? []).join(", ");
      form.note.value = run.summary.note ?? "";
    }
    if (!show(run)) return;
  } catch (error) {
    say(error.message);
  }
  setTimeout(refresh, Math.max(PAUSE_MS, PAUSE_FACTOR * (performance.now() - began)));
}

byId("id").textContent = id;
byId("report").href = reportPath(id);
byId("zip").href = `/zip/${encodeURIComponent(id)}`;
byId("copy").addEventListener("click", async () => {
  await navigator.clipboard.writeText(byId("again").textContent);
  say("copied");
});
byId("delete").addEventListener("click", async () => { if (await remove([id])) location.href = "/"; });
for (const field of form.elements) field.disabled = !isWritable;
form.addEventListener("submit", async event => {
  event.preventDefault();
  const remarks = { labels: form.labels.value.split(","), note: form.note.value };
  try {
    const headers = { "Content-Type": "application/json" };
    await ask(`/api/runs/${encodeURIComponent(id)}/remarks`, { method: "PUT", headers, body: JSON.stringify(remarks) });
    say("saved");
  } catch (error) {
    say(error.message);
  }
});
refresh(true);
