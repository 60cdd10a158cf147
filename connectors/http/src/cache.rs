//! Caches a page about the whole node, so that many requests do not load the node.
//!
//! Requests within a second get the same bytes. Producing them takes at most a tenth of the time, however many requests there are,
//! and whether or not the clients wait for the answer.

use std::future::Future;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// How long a page is cached at least.
const MIN_AGE: Duration = Duration::from_secs(1);
/// It is cached this many times as long as it took to produce.
const AGE_FACTOR: u32 = 10;
/// Requests that may wait for a page. Further ones wait for a place.
const MAX_WAITING: usize = 128;

type Reply<T> = oneshot::Sender<Result<T, String>>;

/// The cached page. Cheap to clone. The task that produces it ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Cached<T>(mpsc::Sender<Reply<T>>);

impl<T: Clone + Send + 'static> Cached<T> {
    /// A page that `produce` produces.
    pub(crate) fn new<M, F>(produce: M) -> Cached<T>
    where
        M: Fn() -> F + Send + 'static,
        F: Future<Output = Result<T, String>> + Send,
    {
        let (requests, mut pending) = mpsc::channel::<Reply<T>>(MAX_WAITING);
        tokio::spawn(async move {
            let mut cached: Option<(Result<T, String>, Instant)> = None;
            while let Some(reply) = pending.recv().await {
                let page = match &cached {
                    Some((page, valid_until)) if Instant::now() < *valid_until => page.clone(),
                    _ => {
                        let since = Instant::now();
                        let page = produce().await;
                        let max_age = MIN_AGE.max(since.elapsed() * AGE_FACTOR);
                        cached = Some((page.clone(), Instant::now() + max_age));
                        page
                    }
                };
                // The client may have disconnected.
                let _ = reply.send(page);
            }
        });
        Cached(requests)
    }

    /// The page, or the reason why there is none.
    pub(crate) async fn get(&self) -> Result<T, String> {
        let stopping = || "the node is stopping".to_owned();
        let (reply, answer) = oneshot::channel();
        self.0.send(reply).await.map_err(|_| stopping())?;
        answer.await.unwrap_or_else(|_| Err(stopping()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    fn counting(takes: Duration) -> (Cached<String>, Arc<AtomicU32>) {
        let produced = Arc::new(AtomicU32::new(0));
        let count = Arc::clone(&produced);
        let page = Cached::new(move || {
            let number = count.fetch_add(1, Ordering::Relaxed);
            async move {
                tokio::time::sleep(takes).await;
                Ok(number.to_string())
            }
        });
        (page, produced)
    }

    #[tokio::test(start_paused = true)]
    async fn many_requests_within_a_second_produce_one_page() {
        let (page, produced) = counting(Duration::from_millis(5));
        let requests: Vec<_> = (0..1000)
            .map(|_| {
                tokio::spawn({
                    let page = page.clone();
                    async move { page.get().await }
                })
            })
            .collect();
        for request in requests {
            assert_eq!(request.await.unwrap().unwrap(), "0");
        }
        tokio::time::advance(MIN_AGE).await;
        assert_eq!(page.get().await.unwrap(), "1");
        assert_eq!(produced.load(Ordering::Relaxed), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_page_is_cached_ten_times_as_long_as_it_took() {
        let (page, produced) = counting(Duration::from_secs(3));
        for _ in 0..290 {
            page.get().await.unwrap();
            tokio::time::advance(Duration::from_millis(100)).await;
        }
        assert_eq!(produced.load(Ordering::Relaxed), 1);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(page.get().await.unwrap(), "1");
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_disconnect_cause_no_further_pages() {
        let (page, produced) = counting(Duration::from_millis(500));
        for _ in 0..100 {
            let early = tokio::time::timeout(Duration::from_millis(1), page.get()).await;
            assert!(early.is_err() || produced.load(Ordering::Relaxed) == 1);
        }
        page.get().await.unwrap();
        assert_eq!(produced.load(Ordering::Relaxed), 1);
    }
}
