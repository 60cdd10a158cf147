//! Runtimes with async handles.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use netchan_node::Sender;
use netchan_node::api::{Handles, Receiver};
use netchan_smol::Smol;
use netchan_suite::{Output, TestRuntime};
use netchan_tokio::Tokio;

/// Longer than a schedule takes on a slow and busy machine.
const LONG: Duration = Duration::from_secs(120);

pub(crate) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A runtime with async handles.
pub(crate) trait AsyncRuntime:
    TestRuntime + Handles<Sender = Sender, Receiver = Receiver<Self>>
{
    /// Boxes the future.
    fn future<T: Send + 'static>(given: Output<Self, T>) -> Boxed<T>;

    /// Runs the future; panics if it takes too long.
    fn block_on<F: Future>(work: F) -> F::Output;
}

static TOKIO: std::sync::LazyLock<tokio::runtime::Runtime> = std::sync::LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
});

impl AsyncRuntime for Tokio {
    fn future<T: Send + 'static>(given: Output<Self, T>) -> Boxed<T> {
        given
    }

    fn block_on<F: Future>(work: F) -> F::Output {
        TOKIO.block_on(async { tokio::time::timeout(LONG, work).await.expect("it hangs") })
    }
}

impl AsyncRuntime for Smol {
    fn future<T: Send + 'static>(given: Output<Self, T>) -> Boxed<T> {
        given
    }

    fn block_on<F: Future>(work: F) -> F::Output {
        let late = async {
            smol::Timer::after(LONG).await;
            panic!("it hangs")
        };
        smol::block_on(smol::future::or(work, late))
    }
}
