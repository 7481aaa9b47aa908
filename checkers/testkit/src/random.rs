//! Randomness for tests and benches: the same seed always gives the same history.

use std::env;
use std::ops::Div;
use std::sync::LazyLock;

/// `SQUALL_LONG=7` runs randomized tests in full, with different seeds for each number. The nightly run sets it.
static LONG: LazyLock<Option<u64>> =
    LazyLock::new(|| Some(env::var("SQUALL_LONG").ok()?.parse().expect("SQUALL_LONG is a number")));

/// The number of random cases to run: a fiftieth of `whole`, or all with `SQUALL_LONG`.
pub fn cases<N: Div<Output = N> + From<u8>>(whole: N) -> N {
    if LONG.is_some() { whole } else { whole / N::from(50) }
}

/// Selects every 47th case of an exhaustive series, or all with `SQUALL_LONG`.
pub fn chosen() -> impl FnMut() -> bool {
    one_in(47)
}

/// Selects one in `step` cases of a series, or all with `SQUALL_LONG`. A prime step hits all kinds of cases.
pub fn one_in(step: usize) -> impl FnMut() -> bool {
    let mut count = 0;
    move || {
        count += 1;
        LONG.is_some() || (count - 1) % step == 0
    }
}

/// SplitMix64 (Steele, Lea and Flood 2014).
pub struct Random(pub u64);

impl Random {
    /// A generator with this seed. If `SQUALL_LONG` is set, its number is mixed into the seed.
    pub fn of(seed: u64) -> Random {
        Random(seed ^ LONG.map_or(0, |number| number << 16))
    }

    /// The next 64 random bits.
    #[expect(clippy::should_implement_trait, reason = "the sequence never ends")]
    #[inline]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Uniform below `n`, which must not be 0.
    #[inline]
    pub fn below(&mut self, n: usize) -> usize {
        (self.next() % n as u64) as usize
    }
}
