//! CRC-32C (Castagnoli), the checksum of headers and bodies.

use crc_fast::{CrcAlgorithm::Crc32Iscsi, Digest};

/// The CRC-32C of `bytes`.
pub fn crc32c(bytes: &[u8]) -> u32 {
    low(crc_fast::checksum(Crc32Iscsi, bytes))
}

/// The CRC-32C of `seed` followed by `bytes`. It detects damage, and bytes that belong to another log.
pub fn crc32c_seeded(seed: &[u8; 16], bytes: &[u8]) -> u32 {
    let mut digest = Digest::new(Crc32Iscsi);
    digest.update(seed);
    digest.update(bytes);
    low(digest.finalize())
}

/// Computes the CRC-32C of bytes that arrive in parts.
#[derive(Clone, Debug)]
pub struct RunningCrc(Digest);

impl Default for RunningCrc {
    fn default() -> RunningCrc {
        RunningCrc(Digest::new(Crc32Iscsi))
    }
}

impl RunningCrc {
    /// Adds `bytes`.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The CRC of all bytes added.
    #[must_use]
    pub fn finish(self) -> u32 {
        low(self.0.finalize())
    }
}

fn low(crc: u64) -> u32 {
    u32::try_from(crc).unwrap_or(u32::MAX) // the upper half of a 32-bit CRC is zero
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_published_check_value() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283); // RFC 3720, appendix B.4's algorithm
    }

    #[test]
    fn a_crc_computed_in_parts_equals_that_of_the_whole() {
        let bytes: Vec<u8> = (0..=255).cycle().take(10_000).collect();
        let mut running = RunningCrc::default();
        bytes.chunks(777).for_each(|part| running.update(part));
        assert_eq!(running.finish(), crc32c(&bytes));
    }

    #[test]
    fn a_seed_counts_as_a_prefix() {
        assert_eq!(crc32c_seeded(b"0123456789abcdef", b"xyz"), crc32c(b"0123456789abcdefxyz"));
    }
}
