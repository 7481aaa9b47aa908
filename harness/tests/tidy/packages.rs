//! The dependencies between our packages, and the licences of all others.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;

use crate::sources::assert_none;

/// Each package, and the workspace packages that it may depend on. `squall-refkv` is a black box: only the binary
/// includes it, and it depends on no other workspace package.
const ALLOWED: &[(&str, &[&str])] = &[
    ("squall-base", &[]),
    ("squall-macros", &[]),
    ("squall-history", &["squall-macros"]),
    ("squall-checkers", &["squall-history"]),
    ("squall-testkit", &["squall-base", "squall-history"]),
    ("squall-workloads", &["squall-base", "squall-checkers"]),
    ("squall-refkv", &[]),
    ("squall-wire", &["squall-base", "squall-history"]),
    ("squall-node", &["squall-base", "squall-history", "squall-wire"]),
    ("squall-targets", &["squall-base", "squall-history", "squall-workloads", "squall-node"]),
    ("squall-faults", &["squall-base", "squall-history", "squall-node"]),
    (
        "squall-nemeses",
        &["squall-base", "squall-history", "squall-workloads", "squall-targets", "squall-faults"],
    ),
    ("squall-results", &["squall-base", "squall-history"]),
    ("squall-determinism", &["squall-base", "squall-history", "squall-node", "squall-faults"]),
    (
        "squall",
        &[
            "squall-base",
            "squall-checkers",
            "squall-workloads",
            "squall-node",
            "squall-targets",
            "squall-refkv",
            "squall-nemeses",
            "squall-results",
            "squall-determinism",
        ],
    ),
];

const LICENCES: &[&str] = &[
    "MIT",
    "MIT-0",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "0BSD",
    "Zlib",
    "Unicode-3.0",
    "Unlicense",
    "ISC",
    "CC0-1.0",
];

fn packages() -> Vec<Value> {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../Cargo.toml");
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--locked", "--manifest-path", manifest])
        .output()
        .expect("cargo metadata runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo metadata prints JSON");
    metadata["packages"].as_array().expect("packages").clone()
}

#[test]
fn packages_depend_on_each_other_in_one_direction() {
    let packages_allowed: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let mut seen = 0;
    for package in packages() {
        let name = package["name"].as_str().expect("a name");
        if !name.starts_with("squall") {
            continue;
        }
        seen += 1;
        let allowed = packages_allowed
            .get(name)
            .unwrap_or_else(|| panic!("{name} is a new package: say here what it may use"));
        // Dev-dependencies are exempt: tests may use more packages than the code that they test.
        let built_with = |dependency: &&Value| dependency["kind"] != "dev";
        for dependency in package["dependencies"].as_array().expect("dependencies").iter().filter(built_with)
        {
            let dependency = dependency["name"].as_str().expect("a name");
            assert!(
                !dependency.starts_with("squall") || allowed.contains(&dependency),
                "{name} must not use {dependency}: see harness/docs/internals/ARCHITECTURE.md"
            );
        }
    }
    assert_eq!(seen, ALLOWED.len(), "a package is gone");
}

#[test]
fn every_dependency_has_a_licence_that_we_accept() {
    for package in packages() {
        let name = package["name"].as_str().expect("a name");
        let licence = package["license"].as_str().unwrap_or("none").replace('/', " OR ");
        // An expression is fine if one of its alternatives is, and an alternative if all its terms are.
        let fine = licence.replace(['(', ')'], "").split(" OR ").any(|alternative| {
            alternative
                .split(" AND ")
                .all(|term| LICENCES.contains(&term.trim().trim_end_matches(" WITH LLVM-exception")))
        });
        assert!(fine, "{name} is licensed {licence:?}, which is not on the list");
    }
}

/// Regression: to shorten the build, `release` compiled the controller and the clients without optimization.
#[test]
fn the_release_build_is_optimized_throughout() {
    let text = include_str!("../../../Cargo.toml");
    let manifest: toml::Table = text.parse().expect("TOML");
    let release = &manifest["profile"]["release"];
    assert!(release.get("opt-level").is_none(), "`release` keeps cargo's level: {release}");
    for (name, settings) in release["package"].as_table().expect("a table") {
        assert_eq!(settings["opt-level"].as_str(), Some("s"), "{name} is optimized for size at least");
    }
}

/// README's two commands share one build only if the tests turn on no further feature of the product's dependencies.
#[test]
fn the_tests_use_the_build_of_the_product() {
    let packages = |selection: &[&str]| {
        let mut tree = Command::new(env!("CARGO"));
        tree.current_dir(env!("CARGO_MANIFEST_DIR")).args(selection);
        let output =
            tree.args(["--locked", "--prefix=none", "--format={p} {f}"]).output().expect("cargo runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let lines = String::from_utf8(output.stdout).expect("text");
        BTreeSet::from_iter(lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()))
    };
    let (product, tests) = (packages(&["tree", "--edges=no-dev"]), packages(&["tree", "--workspace"]));
    assert!(product.len() > 100, "the dependencies were not found");
    assert_none(
        "Enable the tests' features in the workspace's manifest",
        product.difference(&tests).cloned(),
    );
}
