//! Replayed journals, slow injections, and faults beyond the end of a run.

use super::*;

#[test]
fn a_journal_is_replayed_with_its_plans_at_its_times() {
    let event = |id, time_ms: u64, phase, fault: &str, began_ms: Option<u64>| FaultEvent {
        id,
        time_ns: time_ms * 1_000_000,
        phase,
        fault: fault.to_owned(),
        what: format!("fault {id}"),
        nodes: vec!["n1".to_owned()],
        args: if phase == Progress::Intent { json!({ "seed": id }) } else { Value::Null },
        began_ns: began_ms.map(|ms| ms * 1_000_000),
        receipt: None,
    };
    let journal = [
        event(1, 1000, Progress::Intent, "packets", None),
        event(1, 1010, Progress::Injected, "packets", None),
        event(2, 2000, Progress::Intent, "kill", None),
        event(3, 2500, Progress::Intent, "kill", None),
        event(3, 2600, Progress::Failed, "kill", Some(2550)),
        event(2, 3100, Progress::Healed, "kill", Some(3000)),
        event(1, 4100, Progress::Healed, "packets", Some(4000)),
        event(4, 5000, Progress::Intent, "packets", None),
    ];
    let schedule = Schedule::of_journal(&journal, None, &SETTING, registry::BUILT_IN).unwrap();
    let forecast = schedule.forecast(1, Duration::from_secs(10));
    let acts: Vec<(f64, &str)> = forecast.acts.iter().map(|act| (act.at_s, act.f.as_str())).collect();
    let expected = [
        (1.0, "start-packets"),
        (2.0, "kill"),
        (2.5, "kill"),
        (2.55, "start"),
        (3.0, "start"),
        (4.0, "stop-packets"),
        (5.0, "start-packets"),
    ];
    assert_eq!(acts, expected);
    let plan = json!({ "what": "fault 1", "nodes": ["n1"], "args": { "seed": 1 } });
    assert_eq!(forecast.acts[0].value, json!({ "again": plan }));
    assert!(forecast.to_string().contains("start-packets fault 1"), "{forecast}");

    let strange = [event(1, 0, Progress::Intent, "flood", None)];
    let error = Schedule::of_journal(&strange, None, &SETTING, registry::BUILT_IN).err().unwrap();
    assert_eq!(error.to_string(), "no nemesis is available for the recorded fault flood");

    // Regression: a replay on too few nodes passed, although its faults on the missing nodes all failed.
    let small = Setting { nodes: 3, ..SETTING };
    let far = [FaultEvent { nodes: vec!["n4".to_owned()], ..event(1, 0, Progress::Intent, "kill", None) }];
    assert!(Schedule::of_journal(&far, None, &SETTING, registry::BUILT_IN).is_ok());
    let error = Schedule::of_journal(&far, None, &small, registry::BUILT_IN).err().unwrap().to_string();
    assert!(error.starts_with("the journal has a kill at n4, and there are 3 nodes: replay it"), "{error}");
}

/// The start and end of each partition in seconds, from the completion of its injection to the invocation of its
/// healing. Kills and restarts take `slow`, and all other operations take no time.
fn partitions(schedule: Schedule, slow: Duration) -> Vec<(f64, f64)> {
    let player = schedule.compose(1).generator.time_limit(Duration::from_secs(1000));
    let reply = |op: &Op, _: &mut _| {
        let after = if ["kill", "restart"].contains(&op.f.as_ref()) { slow } else { Duration::ZERO };
        Reply { after, ..Reply::info() }
    };
    let events = Simulation::new(1).run_with(player, reply).unwrap().events;
    let times = |f: &str, kind| -> Vec<f64> {
        events.iter().filter(|op| op.f == f && op.kind == kind).map(|op| op.time_ns as f64 / 1e9).collect()
    };
    let (cut, whole) = (times("start-partition", Type::Info), times("stop-partition", Type::Invoke));
    cut.into_iter().zip(whole).collect()
}

/// Regression: a partition that was delayed by another injection was healed at its original time, after only 0.1 s.
#[test]
fn a_fault_lasts_as_long_as_planned_from_when_it_is_injected() {
    let steps = "[[step]]\nat = \"1s\"\nfault = \"restart\"\n[[step]]\nat = \"2s\"\nfor = \"3s\"\nevery = \"20s\"\n\
        times = 2\nfault = \"partition\"";
    let slow = Duration::from_secs(4);
    assert_eq!(partitions(file(steps), Duration::ZERO), [(2.0, 5.0), (22.0, 25.0)]);
    assert_eq!(partitions(file(steps), slow), [(5.0, 8.0), (22.0, 25.0)]);

    let mix = Schedule::of_list("partition,kill,restart", &SETTING, registry::BUILT_IN).unwrap();
    let lasted = partitions(mix, slow);
    assert!(lasted.len() > 30, "{lasted:?}");
    assert!(lasted.iter().all(|(cut, whole)| whole - cut >= 4.999), "{lasted:?}");

    let event = |id, fault: &str, time_s: u64, phase| FaultEvent {
        id,
        time_ns: time_s * 1_000_000_000,
        phase,
        fault: fault.to_owned(),
        nodes: vec!["n1".to_owned()],
        ..FaultEvent::default()
    };
    let journal = [
        event(1, "kill", 1, Progress::Intent),
        event(2, "partition", 2, Progress::Intent),
        event(2, "partition", 3, Progress::Injected),
        event(2, "partition", 9, Progress::Healed),
    ];
    let again = || Schedule::of_journal(&journal, None, &SETTING, registry::BUILT_IN).unwrap();
    assert_eq!(partitions(again(), Duration::ZERO), [(2.0, 9.0)], "healed when it was");
    assert_eq!(partitions(again(), slow), [(5.0, 11.0)], "as long as it was");
}

/// Regression: replayed faults were probed and prepared without their settings. So a machine clock skew prepared for a
/// per-process skew, and a full disk turned out to be unavailable only in the middle of the run.
#[test]
fn replayed_faults_are_prepared_with_their_recorded_settings() {
    let event = |id, fault: &str, args: Value| FaultEvent {
        id,
        time_ns: id * 1_000_000_000,
        phase: Progress::Intent,
        fault: fault.to_owned(),
        what: String::new(),
        nodes: vec!["n1".to_owned()],
        args,
        began_ns: None,
        receipt: None,
    };
    let skew = |text: &str| serde_json::to_value(text.parse::<crate::faults::Skew>().unwrap()).unwrap();
    let full = "room=0MiB".parse::<crate::faults::DiskProfile>().unwrap();
    let disk = event(1, "disk", json!({ "profile": full, "seed": 3 }));
    for (text, prepared) in [("offset=3600s+machine", &["disk"][..]), ("offset=3600s", &["clock", "disk"])] {
        let journal = [disk.clone(), event(2, "clock", skew(text))];
        let schedule = Schedule::of_journal(&journal, None, &SETTING, registry::BUILT_IN).unwrap();
        let texts: Vec<String> = schedule.plot.faults.iter().map(|fault| fault.spec.to_string()).collect();
        assert_eq!(texts, ["disk:room=0MiB".to_owned(), format!("clock:{text}")]);
        assert_eq!(schedule.preparations(1), prepared);
    }
}

#[test]
fn a_journal_with_numbers_is_replayed_on_named_nodes() {
    let partition = |[a, b]: [&str; 2]| FaultEvent {
        id: 1,
        phase: Progress::Intent,
        fault: "partition".to_owned(),
        what: format!("{{{a}}} cannot hear {{{b}}}"),
        nodes: vec![a.to_owned(), b.to_owned()],
        args: json!({"grudge": {a: [b]}, "how": {}}),
        ..FaultEvent::default()
    };
    let setting =
        Setting { names: ["db", "api-1", "api-2", "n4", "n5"].map(str::to_owned).into(), ..SETTING };
    let replayed = |nodes| {
        let schedule = Schedule::of_journal(&[partition(nodes)], None, &setting, registry::BUILT_IN)?;
        anyhow::Ok(schedule.forecast(1, Duration::from_secs(1)).acts.remove(0).value)
    };
    let plan = replayed(["n1", "n3"]).unwrap();
    assert_eq!(plan["again"]["args"]["grudge"], json!({"db": ["api-2"]}));
    assert_eq!(plan, replayed(["db", "api-2"]).unwrap());
    assert!(replayed(["db", "cache"]).unwrap_err().to_string().contains("at cache, and the nodes are api-1"));
}

/// A fault that can never start must not be accepted silently.
#[test]
fn a_step_that_would_start_after_the_end_is_reported() {
    let never = |text: &str, limit_s| file(text).forecast(1, Duration::from_secs(limit_s)).never;
    let step = "[[step]]\nat = \"50s\"\nfault = \"kill:one\"\n[[step]]\nat = \"5s\"\nfault = \"pause\"";
    assert_eq!(never(step, 30), ["kill:one at 50s: the run is over after 30s"]);
    assert!(never(step, 51).is_empty());
    let phases = "[[phase]]\nfor = \"20s\"\n[[phase]]\nuntil = \"recovered\"\n[[phase]]\nfor = \"20s\"\n\
                  [[phase.step]]\nat = \"15s\"\nfault = \"kill\"\n[[phase]]\nname = \"storm\"\nmix = [\"pause\"]";
    assert_eq!(
        never(phases, 30),
        ["kill at 35s: the run is over after 30s", "phase storm at 40s: the run is over after 30s"]
    );
    let told = file(step).forecast(1, Duration::from_secs(30)).to_string();
    assert!(told.contains("never    kill:one at 50s"), "{told}");
}

/// Regression: only a step's first injection and the first round were checked. There was no warning about later
/// repetitions, nor about a fault whose interval is too long for it ever to occur.
#[test]
fn repetitions_and_faults_that_the_time_limit_cuts_off_are_reported() {
    let never = |text: &str, limit_s| file(text).forecast(3, Duration::from_secs(limit_s)).never;
    let again = "[[step]]\nat = \"5s\"\nevery = \"10s\"\nfor = \"1s\"\nfault = \"kill:one\"\ntimes = 4";
    assert_eq!(never(again, 30), ["kill:one (4 of 4) at 35s: the run is over after 30s"]);
    assert_eq!(never(again, 25), ["kill:one (3 of 4) at 25s: the run is over after 25s"]);
    assert!(never(again, 36).is_empty());
    assert!(never(&again.replace("times = 4", ""), 12).is_empty(), "nobody said how often");

    let rounds = "repeat = 3\n[[phase]]\nfor = \"10s\"\n[[phase]]\nname = \"storm\"\nfor = \"10s\"\n\
                  [[phase.step]]\nat = \"5s\"\nevery = \"3s\"\nfor = \"1s\"\ntimes = 3\nfault = \"kill\"";
    let short = "kill (3 of 3) at 21s: its phase is over at 20s";
    assert_eq!(
        never(rounds, 37),
        [
            short,
            "kill (2 of 3) in round 2 at 38s: the run is over after 37s",
            "round 3 of 3 at 40s: the run is over after 37s"
        ]
    );
    assert_eq!(never(rounds, 60), [short]);
    let cut = ["phase storm in round 2 at 30s", "round 3 of 3 at 40s"];
    let cut = cut.map(|what| format!("{what}: the run is over after 25s"));
    assert_eq!(never(rounds, 25), [&[short.to_owned()], &cut[..]].concat());
    assert_eq!(never(&rounds.replace("repeat = 3", "repeat = true"), 25), [short], "without an end");

    // The warnings about a `mix` must name exactly the faults that are never injected.
    let mix = "interval = \"20s\"\nmix = [\"kill\", \"pause\"]";
    for text in [mix, &format!("repeat = true\n[[phase]]\nfor = \"12s\"\n{mix}")] {
        let mut told = [0; 3];
        for seed in 0..40 {
            let forecast = file(text).forecast(seed, Duration::from_secs(24));
            for f in ["kill", "pause"] {
                let is_injected = forecast.acts.iter().any(|act| act.f == f);
                let never = |never: &String| never.starts_with(&format!("{f} (interval 20s) at "));
                assert_eq!(forecast.never.iter().any(never), !is_injected, "seed {seed}: {forecast}");
            }
            told[forecast.never.len()] += 1;
        }
        assert!(told.iter().all(|&seeds| seeds > 0), "{told:?}");
    }
}

#[test]
fn a_journal_that_was_cut_off_goes_on_as_planned() {
    let steps = r#"step = [{ at = "1s", for = "2s", fault = "pause:one", every = "4s" }]"#;
    let event = |id, time_ms: u64, phase| FaultEvent {
        id,
        time_ns: time_ms * 1_000_000,
        phase,
        fault: "pause".to_owned(),
        nodes: vec!["n1".to_owned()],
        ..FaultEvent::default()
    };
    // The second pause came half a second late, and the end of the run healed it at once.
    let journal = [(1, 1000, 2500), (2, 5500, 5600)]
        .map(|(id, from, to)| [event(id, from, Progress::Intent), event(id, to, Progress::Healed)])
        .concat();
    let remainder = Remainder::of(&file(steps), 1, Duration::from_secs(12));
    // If the run was killed, its journal lacks that healing.
    for journal in [&journal[..], &journal[..3]] {
        let schedule = Schedule::of_journal(journal, Some(&remainder), &SETTING, registry::BUILT_IN).unwrap();
        let acts = schedule.forecast(1, Duration::from_secs(20)).acts;
        assert_eq!(Vec::from_iter(acts.iter().map(|act| act.at_s)), [1.0, 2.5, 5.5, 7.5, 9.5, 11.5]);
    }
}

/// Regression: the replay was refused for a preset that the first run would have drawn again.
#[tokio::test]
async fn the_presets_of_a_remainder_need_not_be_available() {
    let (cluster, target, _) = crate::testing::cluster(3, false);
    let on = Scene::new(&cluster, target.as_ref());
    let mut planned = file(
        "step = [{ at = '1s', for = '1s', fault = 'packets:loss' }, { at = '3s', fault = 'packets:corrupt' }]",
    );
    let remainder = Remainder::of(&planned, 1, Duration::from_secs(12));
    assert!(planned.probe(1, &on).await.unwrap_err().is::<Unavailable>());
    let mut replay = Schedule::of_journal(&[], Some(&remainder), &SETTING, registry::BUILT_IN).unwrap();
    assert_eq!(replay.kinds(1), ["packets"]);
    replay.probe(1, &on).await.unwrap();
}
