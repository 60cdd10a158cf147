//! Keeps temporary credentials in use while their renewal fails or hangs.
//!
//! `object_store` renews them five minutes before they expire, and from then on fails each request whose renewal fails.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use object_store::{CredentialProvider, Result};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// Credentials have expired at the latest this long after their first failed renewal. The source does not tell the exact time.
const GRACE: Duration = Duration::from_secs(5 * 60);
/// Requests wait this long for a renewal, since the credentials of an idle node may have expired.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

type Source<C> = Arc<dyn CredentialProvider<Credential = C>>;

#[derive(derive_more::Debug)]
#[debug("Renewing")]
pub(crate) struct Renewing<C> {
    source: Source<C>,
    state: Arc<Mutex<State<C>>>,
}

struct State<C> {
    last: Option<Arc<C>>,
    failing_since: Option<Instant>,
    attempt: Option<Attempt>,
}

#[derive(Clone)]
struct Attempt {
    wait_until: Instant,
    /// Closes when the source has answered.
    answered: watch::Receiver<()>,
}

impl<C: Send + Sync + 'static> Renewing<C> {
    pub(crate) fn new(source: Source<C>) -> Renewing<C> {
        Renewing {
            source,
            state: Arc::new(Mutex::new(State { last: None, failing_since: None, attempt: None })),
        }
    }

    fn state(&self) -> MutexGuard<'_, State<C>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn usable(&self) -> Option<Arc<C>> {
        let state = self.state();
        state.last.clone().filter(|_| state.failing_since.is_none_or(|since| since.elapsed() < GRACE))
    }

    /// The source answers from its cache until a renewal is due.
    async fn ask_source(&self) -> Result<Arc<C>> {
        let result = self.source.get_credential().await;
        let mut state = self.state();
        match &result {
            Ok(new) => (state.last, state.failing_since) = (Some(Arc::clone(new)), None),
            Err(_) => state.failing_since = state.failing_since.or(Some(Instant::now())),
        }
        result
    }

    /// Joins the running attempt, or begins one in a task that outlives the wait for it.
    fn attempt(&self) -> Attempt {
        let mut state = self.state();
        let patience = if state.failing_since.is_none() { PATIENCE } else { Duration::ZERO };
        let begin = || {
            let this = Renewing { source: Arc::clone(&self.source), state: Arc::clone(&self.state) };
            let (asking, answered) = watch::channel(());
            tokio::spawn(async move {
                let has_failed = this.ask_source().await.is_err();
                drop(asking);
                if has_failed {
                    sleep(PAUSE_AFTER_FAILURE).await;
                }
                this.state().attempt = None;
            });
            Attempt { wait_until: Instant::now() + patience, answered }
        };
        state.attempt.get_or_insert_with(begin).clone()
    }
}

#[async_trait::async_trait]
impl<C: Send + Sync + 'static> CredentialProvider for Renewing<C> {
    type Credential = C;

    async fn get_credential(&self) -> Result<Arc<C>> {
        let Some(last) = self.usable() else { return self.ask_source().await };
        let mut attempt = self.attempt();
        let _ = timeout_at(attempt.wait_until, attempt.answered.changed()).await;
        Ok(self.usable().unwrap_or(last))
    }
}
