//! Tests the evidence in a stored run's report: node states over time, logs, the message diagram and packet counts.

use serde_json::json;
use squall_results::{Report, Run, RunData};
use squall_testkit::logs::write_stamped;

use crate::reader::Reader;
use crate::runs;

/// Writes sample evidence into a run's folder, and returns the run. The run's time zero is the Unix epoch.
fn evidence(folder: &std::path::Path, data: &RunData) -> Run {
    let (run, end_ns) = (Run::at(folder), data.history.end_ns());
    let witness = &data.verdict.as_ref().unwrap().all_anomalies()[0].witness;
    let at_ns = witness.iter().map(|&event| data.history.get(event).time_ns()).max().unwrap();
    for node in &data.config.nodes {
        let mut lines: Vec<_> =
            (0..300).map(|nth| (end_ns * nth / 300, format!("INFO applied {nth}"))).collect();
        if node == "n2" {
            lines.push((at_ns, "ERROR installed a <b>snapshot</b></script>".to_owned()));
        }
        lines.sort();
        write_stamped(folder, node, "db.log", lines);
    }
    let message = |event: &str, number: u8, kind: &str| {
        (at_ns, format!("{event}\t{number}\tn0\tn1\t{}", json!({"body": {"type": kind, "value": "<i>"}})))
    };
    write_stamped(folder, "n1", "messages.tsv", [message("sent", 1, "append"), message("sent", 2, "commit")]);
    write_stamped(folder, "n2", "messages.tsv", [message("received", 1, "append")]);
    let roles = [(0, "n1", true), (end_ns / 2, "n3", true), (end_ns / 4 * 3, "n1", false)];
    let roles =
        roles.map(|(at, node, leads)| json!({"time_ns": at, "node": node, "leads": leads}).to_string());
    std::fs::write(run.roles_path(), roles.join("\n")).unwrap();
    let links = [[0, 0, 1, 1200, 90_000, 31], [0, 1, 0, 4, 240, 0]];
    let traffic =
        json!({"start_unix_ns": 0, "interval_ns": end_ns, "sees_drops": true, "missed": 0, "links": links});
    run.write_traffic(&traffic).unwrap();
    run
}

fn acts(data: &RunData, width: u32, script: &str) {
    let folder = tempfile::tempdir().unwrap();
    let run = evidence(folder.path(), data);
    Reader { data, width, hash: "" }.acts_on(&Report::new(data).with_evidence_of(&run), script);
}

#[test]
fn lanes_logs_and_messages_lead_from_an_anomaly_to_its_cause() {
    acts(&runs::registers(3_000, 3), 1300, include_str!("evidence.js"));
}

#[test]
fn the_evidence_fits_a_phone() {
    acts(&runs::registers(3_000, 3), 390, include_str!("phone.js"));
}

#[test]
fn long_names_fit_and_only_links_with_traffic_are_drawn() {
    let mut data = runs::registers(3_000, 3);
    data.config.nodes =
        ["postgres-primary", "order-service-api-1", "order-service-api-2"].map(String::from).into();
    let script = r##"
        expect("the links", $$("#anomaly-1 .cluster .wire").length, 1);
        const labels = [], lanes = squall.tracks.find(track => track.element.matches(".nodes"));
        lanes.canvas.getContext("2d").fillText = label => labels.push(label);
        lanes.paint();
        const apis = labels.filter(label => /^ord.*-[12]$/.test(label));
        expect("the lanes", apis.map(label => label.includes("…")), [innerWidth < 600, innerWidth < 600]);
        const [, name, text] = $("#log-list li").children;
        expect("a name in the logs", name.getBoundingClientRect().right <= text.getBoundingClientRect().left);
        expect("in full", name.scrollWidth <= name.clientWidth);
        expect("no scrolling sideways", document.documentElement.scrollWidth <= innerWidth);
    "##;
    for width in [1300, 390] {
        acts(&data, width, script);
    }
}

#[test]
fn a_hundred_nodes_have_thin_lanes_and_a_list_of_links() {
    let script = r##"
        const lanes = squall.tracks.find(track => track.element.matches(".nodes"));
        expect("all lanes fit", [squall.run.meta.states.length, lanes.height < 240], [100, true]);
        expect("the links", $$("#traffic tbody th").map(cell => cell.textContent), ["n1 to n2", "n2 to n1"]);
        expect("the logs of all nodes", $("#log-count").textContent, "1 to 200 of 30,001 lines");
    "##;
    acts(&runs::on_a_hundred_nodes(runs::registers(3_000, 3)), 1300, script);
}
