//! Runs in which the files of the leader are damaged while it serves clients.
//!
//! A restart gives a node the chance to notice damage and to repair it from the others. Without one, a system that
//! trusts its leader's disk returns or spreads the damaged data.

use rand::Rng as _;
use rand_chacha::ChaCha8Rng;

use super::script::{Script, Step};

/// How often the damage is injected: each injection hits one file, and a node has several.
const DAMAGES: usize = 8;

/// The time for clients to write data before the damage, and the time for them to read it afterwards.
const WRITING_S: f64 = 1.5;
const READING_S: f64 = 2.0;

/// One round with this damage, such as `files:bitflip`. The round is not repeated, because another node may be the
/// leader by then, and a majority must stay undamaged.
pub(super) fn of_the_leader(
    damage: &str,
    allowed: &dyn Fn(&str) -> bool,
    rng: &mut ChaCha8Rng,
) -> Option<Script> {
    let fault = Some(format!("{damage}@n1")).filter(|fault| allowed(fault))?;
    let apart = rng.random_range(0.2..0.5);
    let mut steps: Vec<Step> =
        (0..DAMAGES).map(|nth| Step::new(WRITING_S + nth as f64 * apart, 0.02, &fault)).collect();
    let at = steps.last()?.end() + READING_S;
    steps.extend(Some("kill@n1").filter(|kill| allowed(kill)).map(|kill| Step::new(at, 0.05, kill)));
    Some(Script { name: format!("{fault} while it leads"), steps, follows_leader: true, ..Script::default() })
}
