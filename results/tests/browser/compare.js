const shown = () => $$(".compare tbody tr").filter(visible).map(row => row.textContent);
expect("two charts with one scale", $$(".chart").map(chart => chart.lastChild.textContent), ["3.0 s", "3.0 s"]);
expect("verdicts side by side", shown().includes("verdictvalidinvalid"));
expect("what is equal is left out", shown().some(text => text.startsWith("workload")), false);
await click($("#equal"));
expect("and shown when asked for", shown().some(text => text.startsWith("workloadregistersregisters")));
expect("outcomes are ok, fail and info", ["ok", "fail", "info", "refused", "unknown"].filter(name => $$(".compare tbody th").some(th => th.textContent === name)), ["ok", "fail", "info"]);
expect("each chart has a legend", $$("#charts .legend").length, 2);
