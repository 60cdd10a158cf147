//! tokio runtimes in which a node cannot work.
#![allow(clippy::unwrap_used)]

use netchan_tokio::{ErrorKind, Node};
use tokio::runtime::Builder;

#[test]
fn a_runtime_without_timers_or_io_is_an_error() {
    for (runtime, lacks) in [
        (Builder::new_current_thread().enable_io().build(), "timers"),
        (Builder::new_current_thread().enable_time().build(), "IO"),
    ] {
        let error = runtime.unwrap().block_on(Node::builder().start()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config);
        assert!(error.to_string().contains(lacks) && error.to_string().contains("enable_all"), "{error}");
    }
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    assert!(runtime.block_on(Node::builder().start()).is_ok());
}
