//! The registry of all nemeses, used by `-n`, `squall list nemeses` and `squall explain`.

pub use crate::entry::{Entry, Named, items};
use crate::kinds::operator::{restore, upgrade};
use crate::kinds::{
    call, clock, disk, dns, files, flags, kill, leader, maintenance, membership, none, packets, partition,
    pause, power, regions, replace, restart, term, throttle,
};
pub use crate::means::{MEANS, Means};

/// Every built-in nemesis.
pub const BUILT_IN: &[Entry] = &[
    none::ENTRY,
    partition::ENTRY,
    packets::ENTRY,
    regions::ENTRY,
    clock::ENTRY,
    kill::ENTRY,
    term::ENTRY,
    restart::RESTART,
    restart::ROLLING,
    restart::CRASH_LOOP,
    pause::ENTRY,
    power::ENTRY,
    disk::ENTRY,
    files::ENTRY,
    throttle::SLOW,
    throttle::CPU,
    throttle::MEMORY,
    flags::ENTRY,
    leader::ENTRY,
    replace::ENTRY,
    membership::ENTRY,
    maintenance::ENTRY,
    dns::ENTRY,
    call::ENTRY,
    upgrade::ENTRY,
    restore::ENTRY,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FaultSpec;
    use crate::entry::items;

    #[test]
    fn a_name_is_split_from_its_parameter() {
        let parsed = |text| {
            FaultSpec::from(text).resolve(BUILT_IN).map(|fault| (fault.entry.name, fault.parameter)).unwrap()
        };
        assert_eq!(parsed("partition:halves"), ("partition", Some("halves".into())));
        assert_eq!(parsed("kill"), ("kill", None));
        assert!(items("partition:{n1,n2|n3}+reset, kill").eq(["partition:{n1,n2|n3}+reset", "kill"]));
    }

    #[test]
    fn mistakes_are_explained() {
        let error = |text| FaultSpec::from(text).resolve(BUILT_IN).unwrap_err().to_string();
        let typo = error("partiton");
        assert!(
            typo.starts_with(
                "there is no nemesis `partiton`, did you mean `partition`? There are: partition, "
            ),
            "{typo}"
        );
        assert!(error("").contains("write a list such as partition,kill"));
        assert_eq!(error("none:one"), "none takes no parameter");
    }
}
