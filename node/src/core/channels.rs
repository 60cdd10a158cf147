//! Creating channels, changing their settings, and deleting their oldest records. All of it may block on the disk.

use netchan_proto::wire::{Before, Description, SettingsChange, Truncate};
use netchan_proto::{ChannelName, LogOptions, Offset, Partitions, Settings, Start};
use netchan_store::{ChannelSettings, Log, MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES};

use crate::core::node::NodeCore;
use crate::error::{Error, ErrorKind};

impl NodeCore {
    /// Creates a channel with the given settings, and the node's defaults for the others. Succeeds also if the channel exists
    /// with the same settings. Of a channel with partitions, describes the first. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::Exists`] if it exists with other settings; [`ErrorKind::Unsupported`] for a compression that this build
    /// lacks; and errors of the disk.
    pub fn create(&self, change: &SettingsChange) -> Result<Description, Error> {
        let options = merge(&change.settings, &self.defaults());
        check_compression(&options).map_err(|error| error.of(&change.name))?;
        let count = options.partitions.filter(|_| change.name.partition().is_none());
        let log = match count.and_then(|count| Partitions::new(count.get()).ok()) {
            Some(count) => self.create_partitions(&change.name, count, &options)?,
            None => self.open_log(&change.name, &options)?,
        };
        let actual = settings(&log)?;
        if merge(&change.settings, &actual.options) != actual.options {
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
        let log = self.existing_log(&change.name)?;
        if let Some((setting, _)) = change.settings.iter().find(|(setting, _)| !setting.may_change()) {
            let what = format!("{} is fixed when a channel is created", setting.name());
            return Err(Error::new(ErrorKind::Denied, what).of(&change.name));
        }
        check_compression(&merge(&change.settings, &LogOptions::default()))
            .map_err(|error| error.of(&change.name))?;
        log.change_settings(&change.settings).map_err(|error| Error::from(error).of(&change.name))?;
        Ok(self.description(&log, settings(&log)?))
    }

    /// Deletes the oldest records of a channel. Durable when it returns. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`]; [`ErrorKind::BeyondEnd`] for an offset after the visible end, and then nothing was deleted;
    /// and errors of the disk.
    pub fn truncate(&self, truncate: &Truncate) -> Result<Description, Error> {
        let name = &truncate.name;
        let log = self.existing_log(name)?;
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
        }
        Ok(self.description(&log, settings(&log)?))
    }

    /// The settings of a channel. Blocks.
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`], and errors of the disk.
    pub fn describe(&self, name: &ChannelName) -> Result<Description, Error> {
        let log = self.existing_log(name)?;
        Ok(self.description(&log, settings(&log)?))
    }

    fn description(&self, log: &Log, settings: ChannelSettings) -> Description {
        let actual = Settings::from(&settings.options);
        let chosen = Settings::from(&merge(&Settings::default(), &self.defaults()));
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

/// Refuses a compression that this build lacks: the records would be stored without it.
pub(crate) fn check_compression(options: &LogOptions) -> Result<(), Error> {
    if options.compression.is_known() {
        return Ok(());
    }
    let what =
        format!("this node was built without {} compression; nothing was changed", options.compression);
    Err(Error::new(ErrorKind::Unsupported, what))
}

/// `options` with the given settings applied, within the limits that a log has.
pub(crate) fn merge(settings: &Settings, options: &LogOptions) -> LogOptions {
    let mut options = settings.apply_to(options);
    options.segment_bytes = options.segment_bytes.clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);
    options
}

pub(crate) fn settings(log: &Log) -> Result<ChannelSettings, Error> {
    log.settings().map_err(|error| Error::from(error).of(log.name()))
}
