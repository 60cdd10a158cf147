//! A channel's settings, which its log keeps in the `meta` file.

use netchan_proto::{Content, Digest, LogId, Offset, Settings};

use super::closed::sealed_digest;
use super::handle::{Log, LogCore};
use super::size_limits;
use super::writer::Writer;
use crate::meta::{self, Meta};
use crate::sync::locked;
use crate::{LogOptions, Retention, StoreError};

/// A channel's settings, as stored on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelSettings {
    /// The log's identity.
    pub log: LogId,
    /// Durability, retention, limits and the like.
    pub options: LogOptions,
    /// Records before this were truncated.
    pub start: Offset,
    /// The digest of a sealed channel's records: a receiver that has read all of them from offset 0 computes the same. `None` if
    /// the channel is not sealed, or the digest is not known.
    pub digest: Option<Digest>,
    /// The content type of the payloads, if a sender has set it.
    pub content: Option<Content>,
}

impl Log {
    /// The channel's settings. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Io`].
    pub fn settings(&self) -> Result<ChannelSettings, StoreError> {
        let log = &*self.0;
        let options = locked(&log.writer).options;
        let (start, is_sealed) = {
            let state = locked(&log.state);
            (state.start, state.sealed_at.is_some())
        };
        let digest = if is_sealed {
            sealed_digest(&*log.env.disk, &log.dir, log.id).map_err(meta::failed("reading", &log.dir))?
        } else {
            None
        };
        Ok(ChannelSettings { log: log.id, options, start, digest, content: self.content().cloned() })
    }

    /// Changes those of the given settings that [may change](netchan_proto::settings::Setting::may_change), durably, and trims the
    /// log by them. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Limits`]; [`StoreError::Keys`]; [`StoreError::Io`]; [`StoreError::Closed`] for a log that was closed or deleted, or has failed.
    pub fn change_settings(&self, settings: &Settings) -> Result<(), StoreError> {
        let log = &*self.0;
        let now = log.now();
        let mut writer = locked(&log.writer);
        log.check_open(&writer)?;
        let before = writer.options;
        let changed = settings.apply_to(&before);
        let options = LogOptions { retention: changed.retention, compression: changed.compression, ..before };
        let options = size_limits::changed(&before, options)?;
        size_limits::check_segments(&before, &options, log.segment_lengths())?;
        let (retention, compression) = (options.retention, options.compression);
        let start = locked(&log.state).start;
        log.write_meta(options, start)?;
        writer.options = options;
        writer.segment_size = log.segment_size(&options);
        {
            let mut state = locked(&log.state);
            state.retention = retention;
            state.compression = compression;
            state.expects_changes = true;
            state.update_key_rules();
        }
        tracing::info!(channel = %log.name, ?settings, "changed the channel's settings");
        log.trim(&options, now);
        writer.trim_sealed(log, now);
        // Appends that were refused until now may have to wait instead, and then none of them looks for space again.
        if !log.has_space_again() {
            writer.retry_if_blocked(log, now);
        }
        writer.arm_timer(log, now);
        Ok(())
    }

    /// Changes the retention settings durably, and trims the log by them. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Limits`]; [`StoreError::Keys`]; [`StoreError::Io`]; [`StoreError::Closed`] for a log that was closed or deleted, or has failed.
    pub fn set_retention(&self, retention: Retention) -> Result<(), StoreError> {
        self.change_settings(&Settings::default().retention(retention))
    }

    /// Sets the content type of the payloads, durably and once: it succeeds if nothing was ever appended. Says whether the log has
    /// this content type now. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Io`]; [`StoreError::Closed`] for a log that was closed or deleted, or has failed.
    pub fn set_content(&self, content: &Content) -> Result<bool, StoreError> {
        let log = &*self.0;
        if let Some(known) = log.content.get() {
            return Ok(known == content);
        }
        let writer = locked(&log.writer);
        log.check_open(&writer)?;
        let (start, queued) = {
            let state = locked(&log.state);
            (state.start, state.queued)
        };
        if log.content.get().is_none() {
            if queued > Offset::ZERO {
                return Ok(false);
            }
            log.replace_meta(writer.options, start, Some(content.clone()))?;
            tracing::info!(channel = %log.name, %content, "set the channel's content type");
        }
        Ok(log.content.get_or_init(|| content.clone()) == content)
    }
}

impl LogCore {
    /// Fails if the channel's files can't be changed, or not by this log: they are gone, or belong to a log that was opened later.
    pub(super) fn check_open(&self, writer: &Writer) -> Result<(), StoreError> {
        match writer.is_stopped {
            true if self.env.is_read_only => Err(meta::read_only(&self.dir)),
            true => Err(StoreError::Closed),
            false => Ok(()),
        }
    }

    /// Writes the channel's meta file. The caller holds the writer's lock.
    pub(super) fn write_meta(&self, options: LogOptions, start: Offset) -> Result<(), StoreError> {
        self.replace_meta(options, start, self.content.get().cloned())
    }

    fn replace_meta(
        &self,
        options: LogOptions,
        start: Offset,
        content: Option<Content>,
    ) -> Result<(), StoreError> {
        meta::replace(&*self.env.disk, &self.dir, "meta", &self.meta(options, start, content).encode())
    }

    pub(crate) fn current_meta(&self) -> Meta {
        let options = locked(&self.writer).options;
        self.meta(options, locked(&self.state).start, self.content.get().cloned())
    }

    pub(super) fn meta(&self, options: LogOptions, start: Offset, content: Option<Content>) -> Meta {
        Meta { name: self.name.clone(), id: self.id, created: self.created, options, start, content }
    }
}
