//! Permissions by channel (spec/19-administration.md): what the holder of a token may do, and with which channels.

use std::fmt;
use std::sync::Arc;

use crate::pattern::{Matcher, Pattern};
use crate::permissions::Permissions;
use crate::types::ChannelName;

/// What the holder of a token may do: permissions for all channels, and for those whose names match a pattern.
/// Cheap to clone.
///
/// A partition belongs to its channel: what is permitted for `orders` is permitted for `orders@3`.
///
/// ```
/// use netchan_proto::{ChannelName, Permissions, Rights};
///
/// let rights = Rights::from(Permissions::PUBLISH).with(Permissions::READ, &"logs/**".parse()?);
/// assert!(rights.on(&ChannelName::new("logs/web")?).has(Permissions::READ));
/// assert!(!rights.on(&ChannelName::new("orders")?).has(Permissions::READ));
/// assert_eq!(rights.to_string(), "publish read=logs/**");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Rights {
    everywhere: Permissions,
    /// Sorted by pattern, each pattern once.
    by_pattern: Arc<[Rule]>,
}

/// Permissions for the channels that match a pattern.
#[derive(Clone)]
struct Rule {
    may: Permissions,
    pattern: Pattern,
    matcher: Matcher,
}

impl PartialEq for Rule {
    fn eq(&self, other: &Rule) -> bool {
        (self.may, &self.pattern) == (other.may, &other.pattern)
    }
}

impl Eq for Rule {}

impl Rights {
    /// These rights and `may` for the channels that match `pattern`.
    #[must_use]
    pub fn with(self, may: Permissions, pattern: &Pattern) -> Rights {
        let mut rules = self.by_pattern.to_vec();
        match rules.binary_search_by(|rule| rule.pattern.as_str().cmp(pattern.as_str())) {
            Ok(at) => rules[at].may = rules[at].may.and(may),
            Err(at) => rules.insert(at, Rule { may, pattern: pattern.clone(), matcher: pattern.matcher() }),
        }
        Rights { by_pattern: rules.into(), ..self }
    }

    /// The union of both.
    #[must_use]
    pub fn and(self, other: &Rights) -> Rights {
        let all = Rights { everywhere: self.everywhere.and(other.everywhere), ..self };
        other.by_pattern().fold(all, |all, (may, pattern)| all.with(may, pattern))
    }

    /// What is permitted for a channel, or for a partition of it.
    #[must_use]
    pub fn on(&self, channel: &ChannelName) -> Permissions {
        if self.by_pattern.is_empty() {
            return self.everywhere;
        }
        let channel = channel.base();
        let rules = self.by_pattern.iter().filter(|rule| rule.matcher.matches(&channel));
        rules.fold(self.everywhere, |all, rule| all.and(rule.may))
    }

    /// Returns the permissions that hold for every channel that matches `pattern`. A rule counts if it has the same pattern, if it
    /// ends in `/**` and `pattern` is below that, or if `pattern` means one channel.
    pub(crate) fn on_all(&self, pattern: &Pattern) -> Permissions {
        let text = pattern.as_str();
        if let Ok(channel) = ChannelName::new(text.split_once('@').map_or(text, |(base, _)| base)) {
            return self.on(&channel);
        }
        let covers = |rule: &&Rule| {
            let above = rule.pattern.as_str().strip_suffix("**");
            rule.pattern == *pattern || above.is_some_and(|above| text.starts_with(above))
        };
        self.by_pattern.iter().filter(covers).fold(self.everywhere, |all, rule| all.and(rule.may))
    }

    /// What is permitted for all channels.
    #[must_use]
    pub fn everywhere(&self) -> Permissions {
        self.everywhere
    }

    /// What is permitted for some channels at least.
    #[must_use]
    pub fn anywhere(&self) -> Permissions {
        self.by_pattern.iter().fold(self.everywhere, |all, rule| all.and(rule.may))
    }

    /// The patterns, with what is permitted for the channels that match.
    pub fn by_pattern(&self) -> impl Iterator<Item = (Permissions, &Pattern)> {
        self.by_pattern.iter().map(|rule| (rule.may, &rule.pattern))
    }
}

/// The same permissions for all channels.
impl From<Permissions> for Rights {
    fn from(everywhere: Permissions) -> Rights {
        Rights { everywhere, by_pattern: Arc::default() }
    }
}

/// `status read,cursors=logs/**`
impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.everywhere.fmt(f)?;
        for (index, (may, pattern)) in self.by_pattern().enumerate() {
            let space = if index > 0 || self.everywhere != Permissions::NONE { " " } else { "" };
            write!(f, "{space}{may}={pattern}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rights({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> ChannelName {
        ChannelName::new(text).unwrap()
    }

    // NC-REM-004
    #[test]
    fn a_rule_counts_for_a_pattern_only_if_it_has_all_its_channels() {
        let covers = |rule: &str, pattern: &str| {
            let rights = Rights::default().with(Permissions::READ, &rule.parse().unwrap());
            rights.on_all(&pattern.parse().unwrap()).has(Permissions::READ)
        };
        for (rule, pattern) in
            [("a/*", "a/*"), ("a/**", "a/b/*"), ("**", "*"), ("a*", "ab@*"), ("a/*", "a/b")]
        {
            assert!(covers(rule, pattern), "{rule} {pattern}");
        }
        for (rule, pattern) in
            [("a/*", "a/**"), ("a/**", "**"), ("a/**", "a*/b"), ("a/b", "a/b*"), ("a", "*@0")]
        {
            assert!(!covers(rule, pattern), "{rule} {pattern}");
        }
    }

    fn pattern(text: &str) -> Pattern {
        Pattern::new(text).unwrap()
    }

    // NC-ADM-040
    #[test]
    fn rights_by_pattern_are_united() {
        let (read, publish) = (Permissions::READ, Permissions::PUBLISH);
        let rights = Rights::default().with(read, &pattern("logs/**")).with(publish, &pattern("logs/in"));
        let rights = rights.and(&Rights::from(Permissions::STATUS)).with(read, &pattern("logs/in"));
        for (channel, may) in [
            ("logs/in", read.and(publish)),
            ("logs", read),
            ("log", Permissions::NONE),
            ("x/logs", Permissions::NONE),
        ] {
            assert_eq!(rights.on(&name(channel)), may.and(Permissions::STATUS), "{channel}");
        }
        assert_eq!(rights.everywhere(), Permissions::STATUS);
        assert_eq!(rights.anywhere(), read.and(publish).and(Permissions::STATUS));
        assert_eq!(rights.to_string(), "status read=logs/** read,publish=logs/in");
        assert_eq!(format!("{:?}", Rights::default().with(read, &pattern("a"))), "Rights(read=a)");
    }

    // NC-ADM-040
    #[test]
    fn a_partition_has_the_rights_of_its_channel() {
        let rights = Rights::default().with(Permissions::READ, &pattern("orders"));
        assert_eq!(rights.on(&name("orders@3")), Permissions::READ);
        assert_eq!(rights.on(&name("orders2")), Permissions::NONE);
        let none = Rights::default().with(Permissions::READ, &pattern("orders@3"));
        assert_eq!(none.on(&name("orders@3")), Permissions::NONE, "a partition has none of its own");
    }

    #[test]
    fn the_order_of_grants_does_not_matter() {
        let (a, b) = (pattern("a"), pattern("b"));
        let one = Rights::default().with(Permissions::READ, &a).with(Permissions::SEAL, &b);
        let other = Rights::default().with(Permissions::SEAL, &b).with(Permissions::READ, &a);
        assert_eq!(one, other);
        assert_ne!(one, other.clone().with(Permissions::SEAL, &a));
        assert_eq!(one.clone().and(&other), one);
    }
}
