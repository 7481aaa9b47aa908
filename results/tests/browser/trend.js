expect("the repeated test alone", $$(".trend tbody tr").length, 1);
expect("a mark for each run", $$(".strip > *").map(mark => mark.className), ["", "bad"]);
const changes = $$(".changes li").map(change => change.textContent);
expect("changes, the worst first", changes.map(text => text.split(" ")[0]), ["worse", "appeared"]);
expect("in a sentence", changes[1].endsWith("found stale-read, which was not found the time before"));
expect("a mark leads to its report", $(".strip .bad").getAttribute("href").endsWith("/report.html"));
expect("one test is no plural", $("#trends p").textContent, "1 test, 2 results. Changes since the last time:");
expect("the marks have a legend", $$(".legend span").slice(0, 2).map(key => key.textContent), ["valid", "invalid"]);
