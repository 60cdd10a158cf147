//! Creating channels, changing their settings, and deleting their oldest records. All of it may block on the disk.

use netchan_proto::settings::{Protection, Setting};
use netchan_proto::wire::{Before, Description, SettingsChange, Truncate};
use netchan_proto::{ChannelName, Keys, LogOptions, Offset, Partitions, Settings, Start};
use netchan_store::{ChannelSettings, Log};

use crate::core::node::NodeCore;
use crate::core::options::{MIN_IDLE, check_compression, check_keys, check_name, fit_for_latest, merge};
use crate::error::{Error, ErrorKind};

impl NodeCore {
    /// Returns the options of a new channel whose creator has `chosen` these settings, and the settings with its expiry. Blocks.
    pub(crate) fn new_settings(&self, name: &ChannelName, chosen: &Settings) -> (LogOptions, Settings) {
        let settings = self.defaults().complete(name, chosen);
        let mut options = merge(&settings, self.created_options());
        // The node's own limits and durability are meant for other channels. If the creator has chosen them, they are refused.
        if chosen.key_mode() == Some(Keys::Latest) {
            let fitting = merge(chosen, &fit_for_latest(options));
            let has_fitting = Settings::from(&fitting);
            let all = Settings::from(&options);
            let unfit = all.iter().filter(|(setting, value)| {
                *setting != Setting::KEYS && has_fitting.get(*setting) != Some(*value)
            });
            let unfit: Vec<_> = unfit.map(|(setting, _)| setting.name()).collect();
            if !unfit.is_empty() && self.store().is_some_and(|store| !store.contains(name)) {
                tracing::warn!(channel = %name, settings = unfit.join(", "), "defaults are ignored, since `--keys latest` rules them out");
            }
            options = fitting;
        }
        (options, settings)
    }

    /// Creates a channel with the given settings, and the node's defaults for the others. Succeeds also if the channel exists
    /// with the same settings. Of a channel with partitions, describes the first. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::Exists`] if it exists with other settings; [`ErrorKind::Unsupported`] for a compression that this build
    /// lacks; and errors of the disk.
    pub fn create(&self, change: &SettingsChange) -> Result<Description, Error> {
        let (options, with_defaults) = self.new_settings(&change.name, &change.settings);
        check_compression(&options).map_err(|error| error.of(&change.name))?;
        let count = options.partitions.filter(|_| change.name.partition().is_none());
        let log = match count.and_then(|count| Partitions::new(count.get()).ok()) {
            Some(count) => {
                self.check_expiry(&change.name, &change.settings, true)?;
                self.create_partitions(&change.name, count, &options, &with_defaults)?
            }
            None => self.open_expiring(&change.name, &options, &with_defaults)?,
        };
        let actual = settings(&log)?;
        let expiry = self.expiry(&log);
        let has_other_expiry = change
            .settings
            .iter()
            .any(|(setting, value)| setting.is_expiry() && expiry.get(setting).unwrap_or(u64::MAX) != value);
        let has_other_keys = change.settings.key_mode().is_some_and(|keys| keys != log.keys());
        if merge(&change.settings, &actual.options) != actual.options || has_other_expiry || has_other_keys {
            let what = "the channel exists with other settings; nothing was changed";
            return Err(Error::new(ErrorKind::Exists, what).of(&change.name));
        }
        Ok(self.description(&log, actual))
    }

    /// Changes the given settings of a channel, and deletes the records that may go with the new ones. Durable when it
    /// returns. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`]; [`ErrorKind::Denied`] for a setting that is fixed when the channel is created;
    /// [`ErrorKind::Unsupported`] for a compression that this build lacks; and errors of the disk.
    pub fn change(&self, change: &SettingsChange) -> Result<Description, Error> {
        let log = self.log_to_change(&change.name)?;
        if let Some((setting, _)) = change.settings.iter().find(|(setting, _)| !setting.may_change()) {
            let what = format!("{} is fixed when a channel is created", setting.name());
            return Err(Error::new(ErrorKind::Denied, what).of(&change.name));
        }
        let changed = merge(&change.settings, &LogOptions::default());
        check_compression(&changed).map_err(|error| error.of(&change.name))?;
        check_name(&change.name, &changed).map_err(|error| error.of(&change.name))?;
        self.check_expiry(&change.name, &change.settings, log.partitions().is_some())?;
        let keys = change.settings.key_mode();
        if keys.is_some_and(|keys| (keys == Keys::Latest) != (log.keys() == Keys::Latest)) {
            let what = "`--keys latest` is fixed when a channel is created; nothing was changed";
            return Err(Error::new(ErrorKind::Denied, what).of(&change.name));
        }
        if change.settings.is_empty()
            || change.settings.iter().any(|(setting, _)| Setting::ALL.contains(&setting))
        {
            log.change_settings(&change.settings).map_err(|error| Error::from(error).of(&change.name))?;
        }
        if let Some(keys) = keys {
            self.with_store(&change.name, |store| store.change_keys(&change.name, keys))?;
        }
        if change.settings.iter().any(|(setting, _)| setting.is_expiry()) {
            self.with_store(&change.name, |store| store.change_expiry(&change.name, &change.settings))?;
        }
        Ok(self.description(&log, settings(&log)?))
    }

    /// Deletes the oldest records of a channel. Durable when it returns. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`]; [`ErrorKind::BeyondEnd`] for an offset after the visible end, and then nothing was deleted;
    /// and errors of the disk.
    pub fn truncate(&self, truncate: &Truncate) -> Result<Description, Error> {
        let name = &truncate.name;
        let log = self.log_to_change(name)?;
        let before = match truncate.before {
            Before::Offset(offset) if offset > log.visible() => {
                let what = format!(
                    "offset {offset} is beyond the end of the channel, {}; nothing was deleted",
                    log.visible()
                );
                return Err(Error::new(ErrorKind::BeyondEnd, what).of(name));
            }
            Before::Offset(offset) => offset,
            Before::Time(time) => {
                log.resolve(&Start::Time(time)).map_err(|error| Error::from(error).of(name))?.start
            }
        };
        if before > Offset::ZERO {
            log.truncate_before(before).map_err(|error| Error::from(error).of(name))?;
            self.groups().truncated(&log);
        }
        Ok(self.description(&log, settings(&log)?))
    }

    fn log_to_change(&self, name: &ChannelName) -> Result<Log, Error> {
        self.existing_log(name).map_err(|error| match error.partitions() {
            Some(count) => error.with_text(format!(
                "{} has {count} partitions: name one at a time, such as {0}@0; nothing was changed",
                name.base()
            )),
            None => error,
        })
    }

    /// The settings of a channel. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`], and errors of the disk.
    pub fn describe(&self, name: &ChannelName) -> Result<Description, Error> {
        let log = self.existing_log(name)?;
        Ok(self.description(&log, settings(&log)?))
    }

    /// The end of the records that a repair has declared lost, if the one at `at` is among them.
    pub(crate) fn declared_loss(&self, name: &ChannelName, at: Offset) -> Result<Option<Offset>, Error> {
        self.existing_log(name)?.declared_loss(at).map_err(|error| Error::from(error).of(name))
    }

    /// As [`open_log`](Self::open_log). A new channel gets the expiry and the index among `settings`.
    pub(crate) fn open_expiring(
        &self,
        name: &ChannelName,
        options: &LogOptions,
        settings: &Settings,
    ) -> Result<Log, Error> {
        if !settings.expires() && settings.key_mode().is_none() {
            return self.open_log(name, options);
        }
        if let Some(log) = self.with_store(name, |store| store.open_existing(name))? {
            return Ok(log);
        }
        self.check_expiry(name, settings, name.partition().is_some())?;
        if name.partition().is_some() {
            if let Some(count) = options.partitions.and_then(|count| Partitions::new(count.get()).ok()) {
                self.create_partitions(&name.base(), count, options, settings)?;
            }
            return self.open_log(name, options);
        }
        check_keys(settings, options).map_err(|error| error.of(name))?;
        self.check_new_name(name, options)?;
        self.with_store(name, |store| store.create_expiring(name, options, settings))
    }

    /// Refuses the name of a channel that does not exist yet, if it is too long for these options.
    pub(crate) fn check_new_name(&self, name: &ChannelName, options: &LogOptions) -> Result<(), Error> {
        if self.store().is_some_and(|store| store.has_channel(name)) {
            return Ok(());
        }
        check_name(name, options).map_err(|error| error.of(name))
    }

    /// Refuses an expiry that would delete a channel at once, or only a part of it.
    fn check_expiry(
        &self,
        name: &ChannelName,
        settings: &Settings,
        has_partitions: bool,
    ) -> Result<(), Error> {
        let what = if settings.expires() && has_partitions {
            "a channel with partitions cannot expire"
        } else if settings.expires_idle().is_some_and(|idle| idle < MIN_IDLE) {
            "the idle time before a channel expires must be a second at least"
        } else if settings.expires_at().is_some_and(|at| at <= self.clock()) {
            "the time at which the channel is to expire has passed"
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::Denied, format!("{what}; nothing was changed")).of(name))
    }

    fn expiry(&self, log: &Log) -> Settings {
        self.store().map(|store| store.expiry(log.name())).unwrap_or_default()
    }

    fn description(&self, log: &Log, settings: ChannelSettings) -> Description {
        let (mut actual, expiry) = (Settings::from(&settings.options), self.expiry(log));
        if !expiry.is_empty() {
            actual = actual.expire_idle(expiry.expires_idle()).expire_at(expiry.expires_at());
        }
        if log.keys() != Keys::None {
            actual = actual.keys(log.keys());
        }
        let (options, default) = self.new_settings(log.name(), &Settings::default());
        let chosen = Settings::from(&options).expire_idle(default.expires_idle()).expire_at(None);
        let chosen = chosen.keys(default.key_mode().unwrap_or_default());
        let defaults = actual.iter().filter(|(setting, value)| chosen.get(*setting) == Some(*value));
        Description {
            name: log.name().clone(),
            log: settings.log,
            start: settings.start,
            digest: settings.digest,
            content: settings.content,
            defaults: Some(defaults.fold(0, |all, (setting, _)| all | 1 << setting.number())),
            settings: actual,
        }
    }
}

pub(crate) fn settings(log: &Log) -> Result<ChannelSettings, Error> {
    log.settings().map_err(|error| Error::from(error).of(log.name()))
}

/// Refuses a sender whose channel lacks a protection that it has `required`. Blocks.
pub(crate) fn check_protection(log: &Log, required: &Settings) -> Result<(), Error> {
    if required.is_empty() {
        return Ok(());
    }
    let actual = Settings::from(&log.settings()?.options).keys(log.keys());
    Protection::lacking(required, &actual).map_or(Ok(()), |lacks| Err(lacks.into()))
}
