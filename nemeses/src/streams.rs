//! Named random streams, so that one component's draws do not depend on which other components exist.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;

use crate::nodes::NodeNames;

/// The random stream with this name in a run with this seed.
pub(crate) fn stream(seed: u64, name: &str) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    // Use a stream derived from the name. The controller uses stream 0.
    rng.set_stream(hash(name));
    rng
}

/// Derives a node's seed from a fault's seed, so that nodes do not all fail in the same way. It depends on the
/// node's number, so that a journal has the same effect whatever the nodes are called.
pub(crate) fn seed_of(node: &str, names: &NodeNames, seed: u64) -> u64 {
    seed ^ hash(&names.number_of(node))
}

/// FNV-1a.
fn hash(name: &str) -> u64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    name.bytes().fold(0xcbf2_9ce4_8422_2325, mix)
}
