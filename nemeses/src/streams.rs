//! Named random streams, so that one component's draws do not depend on which other components exist.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng as _;
use squall_base::fnv::hash_64;

use crate::nodes::NodeNames;

/// The random stream with this name in a run with this seed.
pub(crate) fn stream(seed: u64, name: &str) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    // Use a stream derived from the name. The controller uses stream 0.
    rng.set_stream(hash_64(name.bytes()));
    rng
}

/// Derives a node's seed from a fault's seed, so that nodes do not all fail in the same way. It depends on the
/// node's number, so that a journal has the same effect whatever the nodes are called.
pub(crate) fn seed_of(node: &str, names: &NodeNames, seed: u64) -> u64 {
    seed ^ hash_64(names.number_of(node).bytes())
}
