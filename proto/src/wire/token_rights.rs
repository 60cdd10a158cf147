//! The rights of tokens by channel, a parameter of RELAYED (spec/37-relays.md).

use std::fmt;

use nom::number::complete::{le_u8, le_u16};

use super::parse::{FieldError, Parsed, Put, bytes8, invalid, text};
use crate::limits::MAX_CHANNEL_RIGHTS;
use crate::pattern::Pattern;
use crate::permissions::Permissions;
use crate::rights::Rights;

/// Which token has which permissions for the channels that match a pattern. Kept as encoded: a peer may send many short ones.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TokenRights(Box<[u8]>);

impl TokenRights {
    /// The rights by channel of tokens in the order of RELAYED. Those beyond [`MAX_CHANNEL_RIGHTS`] bytes are left out.
    pub fn new<'a>(tokens: impl IntoIterator<Item = &'a Rights>) -> TokenRights {
        let mut value = Vec::new();
        for (index, rights) in (0..=u8::MAX).zip(tokens) {
            for (may, pattern) in rights.by_pattern() {
                if value.len() + 4 + pattern.as_str().len() <= MAX_CHANNEL_RIGHTS {
                    value.u8(index);
                    value.u16(may.bits());
                    value.bytes8(pattern.as_str().as_bytes());
                }
            }
        }
        TokenRights(value.into())
    }

    /// The rights of the token with this number: `everywhere`, and those by channel.
    #[must_use]
    pub fn of(&self, number: usize, everywhere: Permissions) -> Rights {
        let mut rest = &*self.0;
        let entries = std::iter::from_fn(|| {
            let (after, found) = entry(rest).ok()?;
            rest = after;
            Some(found)
        });
        let own = entries.filter(|(index, ..)| usize::from(*index) == number);
        own.fold(everywhere.into(), |all: Rights, (_, may, pattern)| all.with(may, &pattern))
    }

    /// Parses the whole value of the parameter, in a frame with this number of tokens.
    pub(super) fn parse(value: &[u8], tokens: usize) -> Result<TokenRights, nom::Err<FieldError>> {
        let refused = nom::Err::Error(FieldError::Invalid("rights"));
        let mut rest = value;
        while !rest.is_empty() {
            let (after, (index, ..)) = entry(rest)?;
            if usize::from(index) >= tokens {
                return Err(refused);
            }
            rest = after;
        }
        if value.len() > MAX_CHANNEL_RIGHTS { Err(refused) } else { Ok(TokenRights(value.into())) }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

fn entry(input: &[u8]) -> Parsed<'_, (u8, Permissions, Pattern)> {
    let (input, index) = le_u8(input)?;
    let (input, may) = le_u16(input)?;
    let (input, pattern) = bytes8(input)?;
    match Pattern::new(text(pattern, "rights")?) {
        Ok(pattern) => Ok((input, (index, Permissions::from_bits(may), pattern))),
        Err(_) => invalid("rights"),
    }
}

impl fmt::Debug for TokenRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-HSK-030
    #[test]
    fn invalid_rights_are_refused() {
        let entry = |index: u8, pattern: &str| {
            let mut bytes = vec![index, 1, 0];
            bytes.bytes8(pattern.as_bytes());
            bytes
        };
        assert!(TokenRights::parse(&entry(1, "a"), 2).is_ok());
        assert!(TokenRights::parse(&entry(2, "a"), 2).is_err(), "there are two tokens");
        assert!(TokenRights::parse(&entry(0, "a**"), 1).is_err());
        assert!(TokenRights::parse(&entry(0, "a")[..4], 1).is_err());
        let long = entry(0, &"x".repeat(252)).repeat(8);
        assert!(TokenRights::parse(&long, 1).is_ok() && long.len() == MAX_CHANNEL_RIGHTS);
        assert!(TokenRights::parse(&[&long[..], &entry(0, "a")].concat(), 1).is_err());
    }

    #[test]
    fn each_token_gets_its_own_rights() {
        let pattern = |text: &str| Pattern::new(text).unwrap();
        let reader = Rights::from(Permissions::STATUS).with(Permissions::READ, &pattern("a/*"));
        let all = [
            Rights::from(Permissions::ALL),
            reader,
            Rights::default().with(Permissions::SEAL, &pattern("b")),
        ];
        let rights = TokenRights::new(&all);
        for (number, expected) in all.iter().enumerate() {
            assert_eq!(rights.of(number, expected.everywhere()), *expected);
        }
        assert_eq!(TokenRights::new(&all[..1]), TokenRights::default());
    }
}
