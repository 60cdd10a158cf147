//! Prints the library's log on stderr, at the level that the user chose.

mod line;

use anyhow::{Context, Result};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

/// Selects the events that are printed.
#[derive(Clone, Debug)]
pub(crate) struct Filter(Targets);

impl Filter {
    /// Prints errors and warnings by default, more for each `-v` (`verbose`), and only errors if `quiet`. `filter` overrides
    /// that: it is a list of `LEVEL` and `MODULE=LEVEL`, of which the longest matching module applies.
    ///
    /// # Errors
    /// Names the invalid entry of the list.
    pub(crate) fn new(verbose: u8, quiet: bool, filter: Option<&str>) -> Result<Filter> {
        let level = match (quiet, verbose) {
            (true, _) => LevelFilter::ERROR,
            (false, 0) => LevelFilter::WARN,
            (false, 1) => LevelFilter::INFO,
            (false, 2) => LevelFilter::DEBUG,
            (false, _) => LevelFilter::TRACE,
        };
        // `bridge` reports the errors of NATS itself.
        let mut targets = Targets::new().with_default(level).with_target("async_nats", LevelFilter::OFF);
        if level == LevelFilter::INFO {
            // The program prints these events itself: see `terminal::events`.
            targets = targets.with_target("netchan_node::event", LevelFilter::WARN);
        }
        for rule in filter.unwrap_or_default().split(',').map(str::trim).filter(|rule| !rule.is_empty()) {
            let (module, level) = match rule.split_once('=') {
                Some((module, level)) => (Some(module.trim()), level.trim()),
                None => (None, rule),
            };
            let known = level.parse().ok().filter(|_: &LevelFilter| !level.is_empty());
            let level = known.with_context(|| {
                format!(
                    "invalid log filter {rule:?}: use a LEVEL (error, warn, info, debug, trace, off) or MODULE=LEVEL, as in \
                     `warn,netchan_store=debug`"
                )
            })?;
            targets = match module {
                Some(module) => targets.with_target(module, level),
                None => targets.with_default(level),
            };
        }
        // This module logs credentials and payloads.
        Ok(Filter(targets.with_target("async_nats::connection", LevelFilter::OFF)))
    }
}

/// Starts printing events. Only the first call in a process has an effect.
pub(crate) fn init(filter: Filter) {
    let subscriber = tracing_subscriber::registry().with(filter.0).with(line::StderrLayer);
    let _ = tracing::subscriber::set_global_default(subscriber);
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    fn levels(verbose: u8, quiet: bool, filter: &str, target: &str) -> Vec<Level> {
        let filter = Filter::new(verbose, quiet, Some(filter)).unwrap();
        let all = [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG, Level::TRACE];
        all.into_iter().filter(|level| filter.0.would_enable(target, level)).collect()
    }

    #[test]
    fn each_v_adds_a_level() {
        let of = |verbose, quiet| levels(verbose, quiet, "", "netchan_store::log").len();
        assert_eq!([of(0, true), of(0, false), of(1, false), of(2, false), of(3, false)], [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_filter_overrides_v_for_one_module_or_for_all() {
        assert_eq!(levels(0, false, "netchan_store=debug", "netchan_store::log").len(), 4);
        assert_eq!(levels(0, false, "netchan_store=debug", "netchan_node::server").len(), 2);
        assert_eq!(levels(2, false, "netchan_store=off", "netchan_store").len(), 0);
        assert_eq!(levels(2, false, " error , netchan_store::log=info ", "netchan_store::store").len(), 1);
    }

    #[test]
    fn an_invalid_filter_is_refused_with_the_valid_form() {
        for bad in ["loud", "netchan_store=", "netchan_store=loud", "=,", "a=b=c"] {
            let error = Filter::new(0, false, Some(bad)).unwrap_err().to_string();
            assert!(error.contains("MODULE=LEVEL"), "{bad}: {error}");
        }
    }
}
