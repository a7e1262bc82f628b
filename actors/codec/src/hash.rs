//! Hashes of encoded values. They must never change, because nodes compare them and databases store them.

/// Hashes some bytes: FNV-1a, 64 bits.
#[inline]
#[must_use]
pub fn place(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Mixes the bits so that similar inputs give unrelated outputs: the 64-bit finalizer of
/// MurmurHash3.
#[inline]
#[must_use]
pub fn mixed(mut bits: u64) -> u64 {
    for factor in [0xff51_afd7_ed55_8ccd, 0xc4ce_b9fe_1a85_ec53] {
        bits = (bits ^ (bits >> 33)).wrapping_mul(factor);
    }
    bits ^ (bits >> 33)
}
