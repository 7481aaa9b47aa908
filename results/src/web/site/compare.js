// Two runs: charts with the same scales, then what differs.

const { runs, activity } = data;
const rows = data.rows;
const scale = scales(activity);
const link = id => make("a", { href: reportPath(id), textContent: id });

runs.forEach((id, at) => {
  const place = make("div");
  document.getElementById("charts").append(make("div", {}, make("h3", {}, link(id)), place));
  if (activity[at].ok.length) draw(place, activity[at], scale);
  else place.append(make("p", { className: "empty", textContent: "No operation is recorded." }));
});
document.getElementById("a").append(link(runs[0]));
document.getElementById("b").append(link(runs[1]));

const body = document.querySelector("tbody");
let section = "";
for (const row of rows) {
  if (row.section !== section) {
    section = row.section;
    const differs = rows.some(row => row.section === section && row.differs);
    const heading = make("tr", { className: "section" }, make("th", { colSpan: 3, textContent: section }));
    heading.dataset.differs = differs;
    body.append(heading);
  }
  const cells = row.values.map(value => make("td", { textContent: value || "–" }));
  body.append(make("tr", { className: row.differs ? "differs" : "" }, make("th", { textContent: row.name }), ...cells));
}

const table = document.querySelector(".compare"), equal = document.getElementById("equal");
function show() {
  table.classList.toggle("brief", !equal.checked);
  for (const heading of body.querySelectorAll(".section")) heading.hidden = !equal.checked && heading.dataset.differs === "false";
  document.getElementById("same").hidden = equal.checked || rows.some(row => row.differs);
}
equal.addEventListener("change", show);
show();
