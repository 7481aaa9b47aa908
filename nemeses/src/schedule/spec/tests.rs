//! Tests of printing, parsing and editing schedules.

use super::*;

fn parse(text: &str) -> ScheduleSpec {
    ScheduleSpec::parse("test.toml", text).unwrap()
}

#[test]
fn every_key_survives_printing_and_parsing() {
    let text = r#"unavailable = "skip"
points = "calls"
repeat = 3
interval = "1250ms"
swarm = ["all"]

[[phase]]
name = 'a "storm"'
leader = "n2"
for = "1m 30s"
interval = "1ms 5us"
mix = ["partition:{n1,n2|n3}"]
swarm = true

[[phase.step]]
at = "1s"
when = "point:fsync:wal#2"
faults = ["kill", "clock"]
pick = 1
nodes = "event"
for = "2s"
hold = "5ms"
every = "3s"
times = 4

[[phase]]
until = "settled"
within = "9s"
"#;
    assert_eq!(parse(text).to_string(), text);
}

#[test]
fn the_recipes_of_the_reference_kv_survive_printing_and_parsing() {
    let recipes: Vec<_> = squall_refkv::catalog::BUGS.iter().filter_map(|bug| bug.schedule()).collect();
    assert!(recipes.len() > 10);
    for recipe in recipes.into_iter().map(parse) {
        assert_eq!(parse(&recipe.to_string()), recipe);
    }
}

/// Regression: the reducer did not see a list that was written as one string, and kept `swarm = true` without a swarm.
#[test]
fn a_phase_that_only_shares_the_swarm_is_removed_with_it() {
    let rest = "{ for = '2s', mix = 'kill' }";
    let mut schedule = parse(&format!(
        "swarm = 'pause'\nphase = [{{ for = '1s', swarm = true }}, {{ until = 'settled' }}, {rest}]"
    ));
    schedule.edit(|mention| (mention.phase == 2).then_some(mention.fault));
    assert_eq!(schedule, parse(&format!("phase = [{rest}]")));
    assert!(!schedule.is_empty());
    schedule.edit(|_| None);
    assert!(schedule.is_empty());
}
