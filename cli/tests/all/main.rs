//! Tests of the program `netchan`, as its users run it: command lines in, output and exit codes out.
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod addresses;
mod commands;
mod damage;
mod end_to_end;
mod incomplete;
mod losses;
mod no_data_directory;
mod output_file;
mod program;
mod repair;
mod send_order;
mod starts;
mod verify;
