//! The program's subcommands, one module each.

#[cfg(feature = "bench")]
pub(crate) mod bench;
pub(crate) mod bridge;
mod bucket;
pub(crate) mod call;
pub(crate) mod channel_settings;
pub(crate) mod channels;
mod companions;
pub(crate) mod copy;
pub(crate) mod cursor;
mod data_dir;
pub(crate) mod demo;
pub(crate) mod doctor;
pub(crate) mod get;
mod groups;
mod kept_settings;
pub(crate) mod load;
pub(crate) mod manual;
pub(crate) mod members;
pub(crate) mod recv;
pub(crate) mod repair;
pub(crate) mod restore;
mod retention;
pub(crate) mod retire;
pub(crate) mod send;
pub(crate) mod serve;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod verify;
pub(crate) mod work;
