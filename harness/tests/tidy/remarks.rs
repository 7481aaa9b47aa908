//! No free text accompanies a verdict.

use crate::sources::{assert_none, crates};

/// The variants of `Remark` that hold a whole sentence, each with the module that may make it.
const OF_TEXT: [(&str, &str); 2] =
    [("Remark::Stored", "outcome"), ("Remark::Simulated", "environment::supervised")];

#[test]
fn a_remark_is_made_from_text_only_where_it_comes_from_elsewhere() {
    let (mut found, mut in_owners) = (Vec::new(), 0);
    for (folder, modules) in crates() {
        for (module, code) in modules {
            let module = module.join("::");
            for (variant, owner) in OF_TEXT.into_iter().filter(|(variant, _)| code.contains(variant)) {
                if module == owner {
                    in_owners += 1;
                } else if module != "verdict::remark" {
                    found.push(format!("{folder} {module}: {variant}"));
                }
            }
        }
    }
    assert_eq!(in_owners, OF_TEXT.len(), "the rule no longer recognizes the owners");
    assert_none("Raise a Doubt or, if the evidence is not concerned, add a variant to Remark", found);
}
