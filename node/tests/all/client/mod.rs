//! Receivers, publishers and requests, with a scripted or a served node, over a wire that can be cut.

mod appends;
mod cursors;
mod end_to_end;
mod far_members;
mod late_start;
mod losses;
mod merge;
mod pattern_cursors;
mod pattern_frames;
mod patterns;
mod publisher;
mod publisher_close;
mod receiver;
mod receivers_ready;
mod workers;
