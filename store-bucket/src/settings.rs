//! The variables that configure a bucket.

use std::collections::BTreeMap;
use std::str::FromStr;

/// Names are in lower case. An empty value counts as none.
pub(crate) struct Settings(BTreeMap<String, String>);

impl Settings {
    pub(crate) fn new(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Settings {
        // A key that was read from a file often ends with a line break.
        let mut settings: BTreeMap<_, _> = pairs
            .into_iter()
            .map(|(name, value)| (name.as_ref().to_ascii_lowercase(), value.as_ref().trim().to_owned()))
            .collect();
        settings.retain(|_, value| !value.is_empty());
        Settings(settings)
    }

    /// Leaves out variables such as `TOKEN` and `REGION`, which `object_store` would take for its own.
    pub(crate) fn from_environment() -> Settings {
        const PREFIXES: [&str; 6] =
            ["AWS_", "GOOGLE_", "AZURE_", "IDENTITY_ENDPOINT", "HTTPS_PROXY", "NO_PROXY"];
        Settings::new(
            std::env::vars_os()
                .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
                .filter(|(name, _)| {
                    PREFIXES.iter().any(|prefix| name.to_ascii_uppercase().starts_with(prefix))
                }),
        )
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Reads a switch of S3 as `object_store` does. `name` lacks the optional `aws_`.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        let value = self.get(name).or(self.get(&format!("aws_{name}"))).unwrap_or_default();
        ["1", "true", "on", "yes", "y"].iter().any(|on| value.eq_ignore_ascii_case(on))
    }

    /// Gives a builder the settings that it knows.
    pub(crate) fn apply<B, K: FromStr>(&self, builder: B, set: impl Fn(B, K, String) -> B) -> B {
        self.0.iter().fold(builder, |builder, (name, value)| match name.parse() {
            Ok(key) => set(builder, key, value.clone()),
            Err(_) => builder,
        })
    }
}
