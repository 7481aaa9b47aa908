//! The shape of the targets' crate: a thin `FileTarget`, and wrappers that forget no method.

use crate::sources::{assert_none, crates};

#[test]
fn only_its_own_module_names_the_file_target() {
    let modules = &crates()["targets"];
    let naming =
        modules.iter().filter(|(_, code)| code.contains("FileTarget")).map(|(module, _)| module.join("::"));
    let (own, others): (Vec<_>, Vec<_>) = naming.partition(|module| module.starts_with("systems::file"));
    assert!(!own.is_empty());
    assert_none("Take a Deployment or the Servers instead of a FileTarget", others);
}

/// Regression: the wrapper for running clusters inherited the default of a new method, and so dropped all rules.
#[test]
fn a_wrapper_of_a_target_implements_every_method() {
    let (mut wrappers, mut found) = (0, Vec::new());
    for (module, code) in crates().values().flatten() {
        if code.contains("impl Target for") && code.contains("<dyn Target>,") {
            wrappers += 1;
            if !code.contains("#[deny(clippy::missing_trait_methods)]\nimpl Target for") {
                found.push(module.join("::"));
            }
        }
    }
    assert!(wrappers > 0, "the rule no longer recognizes the wrapper for running clusters");
    assert_none("Put #[deny(clippy::missing_trait_methods)] before the impl", found);
}
