//! Selecting records by their keys, headers and payloads.
//!
//! A receiver takes its [filter](crate::generic::ReceiverBuilder::filter) as text, and the node applies it. A program needs these types only
//! to check such a text, or to apply a [`Filter`] itself, to a [`View`] of a record.
//!
//! | name | meaning |
//! |---|---|
//! | [`FilterError`] | The text is not a filter. The error has the place, and a [`FilterProblem`] that says what is wrong there. |
//! | [`UnknownValue`] | This is no error. [`Filter::parse_with_times`] hands it to a program that accepts more ways to write a time. |
//! | [`TooCostly`] | The filter is valid, but would take too many steps on one record. |

#[doc(inline)]
pub use netchan_node::api::prelude::{Filter, FilterError, FilterProblem, TooCostly, UnknownValue, View};
