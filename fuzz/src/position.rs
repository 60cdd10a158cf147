//! Position files: a run that loads one and saves it again changes nothing that the next run relies on.

use netchan_pipeline::Selection;
use netchan_pipeline::export::resave_position;
use serde_json::Value;

/// The content of a file, which is loaded for a channel, its partitions and a pattern, on one node and on all.
pub fn position_file(data: &[u8]) {
    for (target, is_of_all) in [("a", false), ("a@*", false), ("*", false), ("a", true), ("*", true)] {
        let mut selection = Selection::new(target);
        selection.is_of_all = is_of_all;
        let Some((positions, saved)) = resave_position(&selection, data) else { continue };
        let original: Value = serde_json::from_slice(data).expect("only JSON is loaded");
        // The output is truncated by these.
        assert_eq!(saved["length"], original["length"]);
        for flag in ["closed", "unterminated"] {
            assert_eq!(saved[flag] == true, original[flag] == true, "{flag}");
        }
        for (channel, position) in positions.iter() {
            let mut entries = original["channels"].as_array().into_iter().flatten().chain([&original]);
            assert!(entries.any(|entry| {
                entry["channel"] == channel.as_str()
                    && entry["epoch"] == position.epoch.0
                    && entry["offset"] == position.offset.0
            }));
        }
        assert_eq!(resave_position(&selection, saved.to_string().as_bytes()), Some((positions, saved)));
    }
}
