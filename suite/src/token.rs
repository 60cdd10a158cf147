//! Tokens that keep the clusters of parallel tests apart.

/// The token of the test that runs on this thread.
///
/// A member goes on trying the port of one that has failed, and the system may give that port to a node of another test. With
/// the same token, the two clusters would become one.
#[must_use]
pub fn cluster_token() -> String {
    thread_local! {
        static TOKEN: u128 = fastrand::u128(..);
    }
    TOKEN.with(|token| format!("{token:032x}"))
}
