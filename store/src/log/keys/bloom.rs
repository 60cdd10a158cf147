//! A Bloom filter, which lets a search pass over most runs without reading their files.
//!
//! All eight bits of a key are in one block of 32 bytes, so a test touches one cache line.

/// Bytes of a block.
pub(super) const BLOCK: usize = 32;
/// With 16 bits for each key, about one test in 700 is wrongly positive. Half as many bits would make that one in 30.
const KEYS_PER_BLOCK: usize = 16;
/// An odd number that spreads the lower half of a hash over the upper bits.
const MIX: u64 = 0x9E37_79B9_7F4A_7C15;

/// The size in bytes of the filter for so many keys.
pub(super) fn len_for(keys: usize) -> usize {
    keys.div_ceil(KEYS_PER_BLOCK).max(1) * BLOCK
}

/// Which of `count` equal parts of all hashes has this one. Sorted hashes thus go through the parts in order.
#[inline]
pub(super) fn part_of(hash: u64, count: usize) -> usize {
    (((hash >> 32) * count as u64) >> 32) as usize
}

/// The bytes and bits of a hash in a filter of `len` bytes.
#[inline]
fn bits(hash: u64, len: usize) -> impl Iterator<Item = (usize, u8)> {
    let block = part_of(hash, len / BLOCK) * BLOCK;
    let mixed = hash.wrapping_mul(MIX);
    (0..8).map(move |word| {
        let bit = (mixed >> (24 + 5 * word)) as usize & 31;
        (block + 4 * word + bit / 8, 1 << (bit % 8))
    })
}

#[inline]
pub(super) fn insert(filter: &mut [u8], hash: u64) {
    bits(hash, filter.len()).for_each(|(byte, bit)| filter[byte] |= bit);
}

#[inline]
pub(super) fn may_have(filter: &[u8], hash: u64) -> bool {
    bits(hash, filter.len()).all(|(byte, bit)| filter[byte] & bit != 0)
}

#[cfg(test)]
mod tests {
    use netchan_proto::LogId;
    use netchan_proto::keys::index_hash;

    use super::*;

    #[test]
    fn a_filter_has_all_its_keys_and_few_others() {
        let hash = |number: u32| index_hash(LogId([7; 16]), &number.to_le_bytes());
        let mut filter = vec![0; len_for(10_000)];
        (0..10_000).for_each(|number| insert(&mut filter, hash(number)));
        assert!((0..10_000).all(|number| may_have(&filter, hash(number))));
        assert!((10_000..110_000).filter(|number| may_have(&filter, hash(*number))).count() < 300);
    }
}
