//! The names that STABILITY.md promises still compile. `examples/own.rs` and the doc tests use their members.

#[expect(unused_imports, reason = "they only have to exist")]
#[rustfmt::skip]
mod names {
    // Running tests, and adding parts of your own.
    use squall::{CheckerEntry, Exit, NemesisEntry, RunError, SpecError, Squall, TargetEntry};
    use squall::{TestOutcome, TestSpec, WorkloadEntry};
    // Histories and verdicts.
    use squall_checkers::history::{OpRef, Properties, ReadError, read};
    use squall_checkers::{Anomaly, Budget, Checker, History, Judge, Linearizable, Model, Op, Type};
    use squall_checkers::{Profile, Valid, Verdict, check, check_model, from_fn, read_file};
    // Nemeses.
    use squall_nemeses::{Effects, Nemesis, Package, Plan, Receipt, Scene};
    // Stored runs.
    use squall_results::{Run, Store};
    // Targets and their clients.
    use squall_targets::agent::Spawn;
    use squall_targets::{Client, Cluster, Completion, Node, NodeHandle, Target};
    // Workloads.
    use squall_workloads::generator::forever;
    use squall_workloads::workload::{Options, Workload};
}

/// The members that the manual names only in its prose.
#[expect(dead_code, reason = "it only has to compile")]
fn members<N: squall_nemeses::Nemesis, T: squall_targets::Target, C: squall_checkers::Checker>(
    workload: squall_workloads::workload::Workload,
) {
    let _ = (squall::TestSpec::from_flags(["-t", "etcd"]), squall::TestSpec::from_toml);
    let _ = squall::Squall::new().run(["-t", "etcd"]);
    let _ = (N::effects, squall_nemeses::Effects::RESTARTS, T::eventually_within, C::properties);
    let _ = (squall_results::Run::points, squall_checkers::history::Properties::default);
    let _ = squall_checkers::Linearizable::new("register", squall_checkers::model::Register).independent();
    let _ = workload.repeating(|| squall_workloads::generator::forever(squall_checkers::Op::new("read")));
}

#[test]
fn the_manual_lists_the_names_that_are_compiled_here() {
    let page = include_str!("../docs/reference/STABILITY.md");
    let listed = Vec::from_iter(page.lines().filter(|line| line.starts_with("use ")));
    let compiled = Vec::from_iter(
        include_str!("documented.rs")
            .lines()
            .filter_map(|line| line.strip_prefix("    ").filter(|line| line.starts_with("use "))),
    );
    assert!(listed.len() > 5 && listed == compiled, "{listed:#?}\n{compiled:#?}");
}
