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
/// How far the clock of the application that signs may be ahead.
const CLOCK_LEEWAY: Duration = Duration::from_secs(60);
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
    nbf: Option<f64>,
    aud: Option<Value>,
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
        let Claims { exp, nbf, aud, netchan } = serde_json::from_value(claims?).map_err(|error| {
            format!(r#"a token needs claims as in {{"exp": SECONDS, "netchan": {{"read": ["chat/7/*"]}}}}: {error}"#)
        })?;
        if nbf.is_some_and(|start| start > (now() + CLOCK_LEEWAY).as_secs_f64()) {
            return Err("the token is not valid yet".into());
        }
        let is_ours = |name: &Value| name == "netchan";
        if aud.is_some_and(|aud| !is_ours(&aud) && !aud.as_array().is_some_and(|all| all.iter().any(is_ours)))
        {
            return Err("the token's `aud` does not include netchan".into());
        }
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
        self.expires.saturating_sub(now())
    }
}

/// The time since 1970. With a clock from before that, every token has expired.
fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(MAX_EXPIRY)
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
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
    use jsonwebtoken::crypto::{self, CryptoProvider, rust_crypto};
    use jsonwebtoken::{Algorithm, DecodingKey};

    // If the program has enabled a second provider and chosen none, decoding would panic.
    if CryptoProvider::try_get_default().is_none() {
        let _ = rust_crypto::DEFAULT_PROVIDER.install_default();
    }
    let invalid = || "the token is not a valid JSON Web Token".to_owned();
    let json = |part| serde_json::from_slice::<Value>(&BASE64_URL_SAFE_NO_PAD.decode(part).ok()?).ok();
    let (signed, signature) =
        str::from_utf8(token).ok().and_then(|it| it.rsplit_once('.')).ok_or_else(invalid)?;
    let (header, claims) = signed.split_once('.').ok_or_else(invalid)?;
    let header = json(header).ok_or_else(invalid)?;
    // RFC 7515, 4.1.11: the signer forbids accepting the token without these extensions, and none is known here.
    if header.get("crit").is_some() {
        return Err("the token's header has `crit`, and the node supports no extensions".to_owned());
    }
    // Java's jjwt chooses among these by the length of the key.
    let algorithm = match header["alg"].as_str() {
        Some("HS256") => Algorithm::HS256,
        Some("HS384") => Algorithm::HS384,
        Some("HS512") => Algorithm::HS512,
        other => {
            let other = other.unwrap_or("missing");
            return Err(format!("the token's algorithm is {other:.20}; it must be HS256, HS384 or HS512"));
        }
    };
    // The library's own check of claims refuses some that mean nothing here, such as an object as `sub`.
    let is_signed = DecodingKey::from_secret(key)
        .and_then(|key| crypto::verify(signature, signed.as_bytes(), &key, algorithm));
    is_signed.map_err(|_| invalid())?.then(|| json(claims).ok_or_else(invalid)).transpose()
}

#[cfg(not(feature = "jwt"))]
fn decode(_: &[u8], _: &[u8]) -> Result<Option<Value>, String> {
    Ok(None)
}
