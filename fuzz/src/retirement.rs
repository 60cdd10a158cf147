//! Notices of retired nodes.

use netchan_proto::retirement::Notice;

/// A record of `netchan.retired`. A notice that is written again reads the same.
pub fn retirement(data: &[u8]) {
    if let Some(notice) = Notice::parse(data) {
        assert_eq!(Notice::parse(notice.to_string().as_bytes()), Some(notice));
    }
}
