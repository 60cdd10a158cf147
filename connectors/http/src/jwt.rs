//! JSON Web Tokens that an application signs for its users (spec/31-http.md).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use netchan::{Error, ErrorKind, Pattern, Permissions, Rights};
use serde::Deserialize;
use serde_json::Value;

use crate::limits::{MAX_KEYS, MAX_PATTERNS, MIN_KEY};

/// The start of the year 5138. A later expiry is a mistake: JavaScript counts milliseconds.
const MAX_EXPIRY: Duration = Duration::from_secs(100_000_000_000);
const UNKNOWN_KEY: &str = "the token is not signed with a key of this node";

/// The keys with which tokens may be signed now.
#[derive(Default)]
pub(crate) struct Keys(RwLock<Vec<Arc<[u8]>>>);

/// A token with a valid signature.
#[derive(Clone)]
pub(crate) struct Grant {
    pub(crate) rights: Rights,
    /// The time since 1970.
    expires: Duration,
    key: Arc<[u8]>,
}

#[derive(Deserialize)]
struct Claims {
    exp: f64,
    /// Patterns for each right, or for a list of rights.
    netchan: BTreeMap<String, Vec<String>>,
}

impl Keys {
    fn current(&self) -> RwLockReadGuard<'_, Vec<Arc<[u8]>>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.current().is_empty()
    }

    pub(crate) fn set(&self, keys: Vec<Arc<[u8]>>) -> Result<(), Error> {
        let problem = if !cfg!(feature = "jwt") {
            "signed tokens need the feature `jwt` of netchan-http".to_owned()
        } else if !(1..=MAX_KEYS).contains(&keys.len()) {
            format!("signed tokens need 1 to {MAX_KEYS} keys")
        } else if keys.iter().any(|key| key.len() < MIN_KEY) {
            format!("a key for signed tokens needs at least {MIN_KEY} bytes")
        } else {
            *self.0.write().unwrap_or_else(PoisonError::into_inner) = keys;
            return Ok(());
        };
        Err(Error::new(ErrorKind::Config, problem))
    }

    /// The error is for the client. [`rights`](Self::rights) checks the expiry.
    pub(crate) fn verify(&self, token: &[u8]) -> Result<Grant, String> {
        let found =
            self.current().iter().find_map(|key| Some((decode(token, key).transpose()?, Arc::clone(key))));
        let (claims, key) = found.ok_or(UNKNOWN_KEY)?;
        let Claims { exp, netchan } = serde_json::from_value(claims?).map_err(|error| {
            format!(r#"a token needs claims as in {{"exp": SECONDS, "netchan": {{"read": ["chat/7/*"]}}}}: {error}"#)
        })?;
        let expires = Duration::try_from_secs_f64(exp).ok().filter(|time| *time < MAX_EXPIRY);
        let expires = expires.ok_or("the token's `exp` must count seconds since 1970")?;
        Ok(Grant { rights: parse_rights(&netchan)?, expires, key })
    }

    /// The rights that a token has now.
    pub(crate) fn rights(&self, grant: &Grant) -> Result<Rights, &'static str> {
        if grant.time_left().is_zero() {
            return Err("the token has expired");
        }
        self.current().contains(&grant.key).then(|| grant.rights.clone()).ok_or(UNKNOWN_KEY)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.current().len())
    }
}

impl Grant {
    pub(crate) fn time_left(&self) -> Duration {
        self.expires.saturating_sub(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::MAX))
    }
}

fn parse_rights(claim: &BTreeMap<String, Vec<String>>) -> Result<Rights, String> {
    if claim.values().map(Vec::len).sum::<usize>() > MAX_PATTERNS {
        return Err(format!("a token has at most {MAX_PATTERNS} patterns"));
    }
    let mut rights = Rights::default();
    for (names, patterns) in claim {
        let may: Permissions = names.parse().map_err(|error| format!("the token's rights: {error}"))?;
        for text in patterns {
            let pattern: Pattern =
                text.parse().map_err(|error| format!("the token's pattern {text:?}: {error}"))?;
            rights = if text == "**" { rights.and(&may.into()) } else { rights.with(may, &pattern) };
        }
    }
    Ok(rights)
}

/// The claims of a token; `None` if another key has signed it.
#[cfg(feature = "jwt")]
fn decode(token: &[u8], key: &[u8]) -> Result<Option<Value>, String> {
    use jsonwebtoken::crypto::{CryptoProvider, rust_crypto};
    use jsonwebtoken::errors::ErrorKind as Flaw;
    use jsonwebtoken::{Algorithm, DecodingKey, Validation};

    // If the program has enabled a second provider and chosen none, decoding would panic.
    if CryptoProvider::try_get_default().is_none() {
        let _ = rust_crypto::DEFAULT_PROVIDER.install_default();
    }
    let mut validation = Validation::new(Algorithm::HS256);
    validation.set_audience(&["netchan"]);
    validation.required_spec_claims.clear();
    (validation.validate_exp, validation.validate_nbf) = (false, true);
    let decoded =
        DecodingKey::from_secret(key).and_then(|key| jsonwebtoken::decode(token, &key, &validation));
    let flaw = match decoded.map_err(jsonwebtoken::errors::Error::into_kind) {
        Ok(token) => return Ok(Some(token.claims)),
        Err(Flaw::InvalidSignature) => return Ok(None),
        Err(Flaw::ImmatureSignature) => "the token is not valid yet",
        Err(Flaw::InvalidAudience) => "the token's `aud` does not include netchan",
        Err(_) => "the token is not a valid JSON Web Token with the algorithm HS256",
    };
    Err(flaw.to_owned())
}

#[cfg(not(feature = "jwt"))]
fn decode(_: &[u8], _: &[u8]) -> Result<Option<Value>, String> {
    Ok(None)
}
