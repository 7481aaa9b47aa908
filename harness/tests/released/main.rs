//! The library of each release keeps working.
//!
//! The files in the folder of a release use every public path, signature, field, variant and trait of that release, so
//! this test stops compiling when one changes. The tests below try the old names that forward to new ones.
#![expect(deprecated)]

mod refkv;

#[expect(unused, clippy::all, reason = "generated code that only has to compile")]
mod ed465d2 {
    mod harness {
        include!("ed465d2/squall.txt");
    }
    mod checkers {
        include!("ed465d2/squall_checkers.txt");
    }
    mod nemeses {
        include!("ed465d2/squall_nemeses.txt");
    }
    mod refkv {
        include!("ed465d2/squall_refkv.txt");
    }
    mod results {
        include!("ed465d2/squall_results.txt");
    }
    mod targets {
        include!("ed465d2/squall_targets.txt");
    }
    mod workloads {
        include!("ed465d2/squall_workloads.txt");
    }
}

#[expect(unused, clippy::all, reason = "generated code that only has to compile")]
mod v0455a98 {
    mod harness {
        include!("0455a98/squall.txt");
    }
    mod checkers {
        include!("0455a98/squall_checkers.txt");
    }
    mod history {
        include!("0455a98/squall_history.txt");
    }
    mod nemeses {
        include!("0455a98/squall_nemeses.txt");
    }
    mod refkv {
        include!("0455a98/squall_refkv.txt");
    }
    mod results {
        include!("0455a98/squall_results.txt");
    }
    mod targets {
        include!("0455a98/squall_targets.txt");
    }
    mod workloads {
        include!("0455a98/squall_workloads.txt");
    }
}

#[expect(unused, clippy::all, reason = "generated code that only has to compile")]
mod v33e05fca {
    mod harness {
        include!("33e05fca/squall.txt");
    }
    mod checkers {
        include!("33e05fca/squall_checkers.txt");
    }
    mod faults {
        include!("33e05fca/squall_faults.txt");
    }
    mod history {
        include!("33e05fca/squall_history.txt");
    }
    mod nemeses {
        include!("33e05fca/squall_nemeses.txt");
    }
    mod refkv {
        include!("33e05fca/squall_refkv.txt");
    }
    mod results {
        include!("33e05fca/squall_results.txt");
    }
    mod targets {
        include!("33e05fca/squall_targets.txt");
    }
    mod workloads {
        include!("33e05fca/squall_workloads.txt");
    }
}

#[expect(unused, clippy::all, reason = "generated code that only has to compile")]
mod v3f72312a {
    mod harness {
        include!("3f72312a/squall.txt");
    }
    mod checkers {
        include!("3f72312a/squall_checkers.txt");
    }
    mod faults {
        include!("3f72312a/squall_faults.txt");
    }
    mod history {
        include!("3f72312a/squall_history.txt");
    }
    mod nemeses {
        include!("3f72312a/squall_nemeses.txt");
    }
    mod node {
        include!("3f72312a/squall_node.txt");
    }
    mod refkv {
        include!("3f72312a/squall_refkv.txt");
    }
    mod results {
        include!("3f72312a/squall_results.txt");
    }
    mod targets {
        include!("3f72312a/squall_targets.txt");
    }
    mod workloads {
        include!("3f72312a/squall_workloads.txt");
    }
}

use squall_checkers::history::{FileFormat, Format, read_as};
use squall_checkers::registry::{Facts, all};
use squall_checkers::{Valid, Verdict};
use squall_nemeses::NodeSpec;
use squall_results::{Run, RunSummary, Status};

#[test]
fn formats_keep_their_names() {
    for format in Format::ALL {
        assert_eq!(format!("{:?}", FileFormat::from_name(format.name()).unwrap()), format!("{format:?}"));
    }
    let edn = b"{:process 0, :type :invoke, :f :read}";
    assert_eq!(read_as(&edn[..], "h", None).unwrap().format, Format::Edn);
    assert!(read_as(&edn[..], "h", Some(Format::Jsonl)).is_err());
}

#[test]
fn node_specs_parse_and_print() {
    for text in ["one", "minority", "majority", "minority-third", "primaries", "followers", "all", "n1+n3"] {
        assert_eq!(text.parse::<NodeSpec>().unwrap().to_string(), text);
    }
}

#[test]
fn a_run_without_a_verdict_is_incomplete() {
    let folder = tempfile::tempdir().unwrap();
    let status = RunSummary::read(&Run::at(folder.path())).status;
    assert_eq!((status, status.to_string().as_str()), (Status::Incomplete, "incomplete"));
}

fn judged(checker: &str, edn: &str) -> Verdict {
    let build = all().find(|entry| entry.name == checker).unwrap().build;
    build(&Facts::default()).check(&read_as(edn.as_bytes(), "h", None).unwrap().history)
}

#[test]
fn stats_keep_their_names() {
    let stats = judged("append", "[0 :invoke :txn [[:r 1 nil]]] [0 :ok :txn [[:r 1 [5]]]]").stats;
    assert_eq!(stats["anomalies, at least"], 1);
    assert_eq!(stats["also-not"], stats["also_not"]);
}

#[test]
fn a_map_has_keys_without_facts() {
    let edn = "[0 :invoke :put [:x 1]] [0 :ok :put [:x 1]] [0 :invoke :get [:y nil]] [0 :ok :get [:y nil]]";
    assert_eq!(judged("linearizable-kv", edn).valid, Valid::True);
}
