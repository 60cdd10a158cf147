//! Keys and values. Both follow from numbers, so each answer can be checked without a copy of the data.

use std::fmt;

use anyhow::{Result, bail, ensure};

/// The bytes of a value.
pub const SIZE: usize = 100;

/// Eight hexadecimal digits.
#[derive(Clone, Copy, PartialEq)]
pub struct Key([u8; 8]);

impl Key {
    /// Different numbers have different keys. They are not in the order of their numbers, since sorted keys are easy for any index.
    pub fn of(number: u32) -> Key {
        let spread = number.wrapping_mul(0x9E37_79B1);
        let spread = spread ^ (spread >> 15);
        Key(std::array::from_fn(|at| b"0123456789abcdef"[(spread >> (4 * at)) as usize & 15]))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

#[derive(Clone, Copy)]
pub struct Entry {
    pub key: Key,
    pub value: [u8; SIZE],
}

impl Entry {
    /// A version of the key with this number. Its value cannot be compressed.
    pub fn new(number: u32, version: u32) -> Entry {
        let (mut random, mut value) = (Random::new(u64::from(number) << 32 | u64::from(version)), [0; SIZE]);
        for part in value.chunks_mut(8) {
            part.copy_from_slice(&random.next().to_le_bytes()[..part.len()]);
        }
        Entry { key: Key::of(number), value }
    }

    /// The first version.
    pub fn first(number: u32) -> Entry {
        Entry::new(number, 1)
    }
}

/// Fails unless `found` is that version of the key. Version 0 stands for a key that was never written.
pub fn check(number: u32, version: u32, found: Option<&[u8]>) -> Result<()> {
    let Entry { key, value } = Entry::new(number, version);
    match found {
        None => ensure!(version == 0, "the key {key} is missing"),
        Some(found) if version > 0 && found == value => {}
        Some(_) => bail!("the key {key} has a wrong value; expected version {version}"),
    }
    Ok(())
}

/// SplitMix64. Each system gets the same seeds, and so the same keys in the same order.
pub struct Random(u64);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    pub fn below(&mut self, end: u32) -> u32 {
        (((self.next() >> 32) * u64::from(end)) >> 32) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_right_version_of_the_right_key_passes() {
        let value = Entry::new(7, 2).value;
        assert!(check(7, 2, Some(&value)).is_ok() && check(7, 0, None).is_ok());
        for (number, version) in [(7, 1), (7, 0), (8, 2)] {
            assert!(check(number, version, Some(&value)).is_err());
        }
        assert!(check(7, 2, None).is_err());
    }
}
