//! The hash FNV-1a, for values that are stored. The hasher of the standard library may change between releases.

/// The 64-bit hash of no bytes.
pub const EMPTY_64: u64 = 0xcbf2_9ce4_8422_2325;

/// The 32-bit hash.
pub fn hash_32(bytes: impl IntoIterator<Item = u8>) -> u32 {
    bytes.into_iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// The 64-bit hash.
pub fn hash_64(bytes: impl IntoIterator<Item = u8>) -> u64 {
    continue_64(EMPTY_64, bytes)
}

/// The 64-bit hash of these bytes, after others that had this hash.
pub fn continue_64(hash: u64, bytes: impl IntoIterator<Item = u8>) -> u64 {
    bytes.into_iter().fold(hash, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

/// The 128-bit hash.
pub fn hash_128(bytes: impl IntoIterator<Item = u8>) -> u128 {
    const EMPTY: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    bytes.into_iter().fold(EMPTY, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_never_change() {
        assert_eq!(hash_32(*b"foobar"), 0xbf9c_f968);
        assert_eq!(hash_64(*b"foobar"), 0x8594_4171_f739_67e8);
        assert_eq!(continue_64(hash_64(*b"foo"), *b"bar"), hash_64(*b"foobar"));
        assert_eq!(hash_128(*b"foobar"), 0x343e_1662_793c_64bf_6f0d_3597_ba44_6f18);
    }
}
