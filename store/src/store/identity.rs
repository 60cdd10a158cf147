//! Identities of nodes and logs.

use std::hash::{BuildHasher, Hasher, RandomState};

/// Where identities come from.
pub(crate) enum Identities {
    /// A seed, for simulations that must repeat.
    Seeded(fastrand::Rng),
    /// The operating system's randomness.
    System,
}

impl Identities {
    pub(crate) fn new(seed: Option<u64>) -> Identities {
        seed.map_or(Identities::System, |seed| Identities::Seeded(fastrand::Rng::with_seed(seed)))
    }

    pub(crate) fn next(&mut self) -> [u8; 16] {
        match self {
            Identities::Seeded(rng) => rng.u128(..).to_le_bytes(),
            Identities::System => {
                // The standard library takes the keys of its hashers from the operating system.
                let half = || u128::from(RandomState::new().build_hasher().finish());
                (half() << 64 | half()).to_le_bytes()
            }
        }
    }
}
