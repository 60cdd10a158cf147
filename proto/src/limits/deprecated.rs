//! Old names of limits.
#![allow(missing_docs)] // the notes name what is documented

use std::time::Duration;

#[doc(hidden)]
#[deprecated(note = "use `SLOT_TIME`")]
pub const LANE_TIME: Duration = super::SLOT_TIME;
#[doc(hidden)]
#[deprecated(note = "use `SLOT_TURN`")]
pub const LANE_TURN: usize = super::SLOT_TURN;
#[doc(hidden)]
#[deprecated(note = "use `CLOSE_TIMEOUT`")]
pub const LAST_WORDS: Duration = super::CLOSE_TIMEOUT;
#[doc(hidden)]
#[deprecated(note = "use `MAX_SLOTS`")]
pub const MAX_LANES: usize = super::MAX_SLOTS;
#[doc(hidden)]
#[deprecated(note = "use `MAX_QUEUED_EVENTS`")]
pub const MAX_TOLD: usize = super::MAX_QUEUED_EVENTS;
#[doc(hidden)]
#[deprecated(note = "use `MAX_REJECTIONS`")]
pub const MAX_TURNED_AWAY: usize = super::MAX_REJECTIONS;
#[doc(hidden)]
#[deprecated(note = "use `MAX_HANDSHAKES`")]
pub const MAX_UNPROVEN: usize = super::MAX_HANDSHAKES;
#[doc(hidden)]
#[deprecated(note = "use `WATCH_SCANS`")]
pub const WATCH_LOOKS: usize = super::WATCH_SCANS;
