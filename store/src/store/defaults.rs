//! The defaults that a data directory keeps for its new channels.
//!
//! They are in the state log, which checks them by its CRCs and takes them along into a bucket.

use super::Store;
use crate::StoreError;
use crate::defaults::ChannelDefaults;

const KEY: &str = "store/defaults";
/// The first line of the value.
const FORMAT: &str = "NCDFLT01";

impl Store {
    /// The defaults that the directory keeps. The store does not apply them: whoever creates a channel does.
    ///
    /// # Errors
    /// [`StoreError::LaterFormat`].
    pub fn defaults(&self) -> Result<ChannelDefaults, StoreError> {
        let Some(value) = self.0.state.get(KEY.as_bytes()) else { return Ok(ChannelDefaults::default()) };
        let text = String::from_utf8_lossy(&value);
        match text.split_once('\n') {
            Some((FORMAT, lines)) => Ok(ChannelDefaults::from_text(lines)),
            _ => {
                let format = value[..value.len().min(FORMAT.len())].escape_ascii().to_string();
                Err(StoreError::LaterFormat { path: format!("state (its entry {KEY})"), format })
            }
        }
    }

    /// Replaces the [defaults](Self::defaults) durably. Writes nothing if they stay the same. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`](crate::StateLog::put).
    pub fn set_defaults(&self, defaults: &ChannelDefaults) -> Result<(), StoreError> {
        if self.defaults().is_ok_and(|kept| kept == *defaults) {
            return Ok(());
        }
        self.0.state.put(KEY.as_bytes(), format!("{FORMAT}\n{}", defaults.to_text()).as_bytes())
    }
}
