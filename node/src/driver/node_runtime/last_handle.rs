//! The end of a node that is dropped without a shutdown: it writes what is queued for this machine, and warns of the rest.
//!
//! Background tasks hold the node too, and not every runtime drops them when the program ends. So the program's own handles are counted
//! apart.

use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use netchan_proto::Offset;
use netchan_store::{Log, LogError, Watermark};

use crate::client::publisher::SendQueue;
use crate::driver::{FAR_FUTURE, NodeRuntime, Runtime};
use crate::wake::lock;

/// The longest wait for the next acknowledgement of a publisher. Its task may need the very thread that waits, as on a runtime with one
/// thread, and then none comes.
const PUBLISHER_PATIENCE: Duration = Duration::from_secs(1);
/// The longest wait for a log of a node with a bucket. A write may have to wait for the bucket, which may be away for good.
const BUCKET_PATIENCE: Duration = Duration::from_secs(5);

/// Shared by the handles through which a program can send.
#[derive(derive_more::Debug)]
#[debug("HandleCount")]
pub(crate) struct HandleCount<Rt: Runtime>(Arc<NodeRuntime<Rt>>);

impl<Rt: Runtime> Drop for HandleCount<Rt> {
    fn drop(&mut self) {
        let queues = self.0.shutdown.queues();
        // A node in memory has no disk, and a simulated one commits in the thread that would wait.
        if self.0.settings.data_dir.is_some() && Rt::USES_SYSTEM_SOCKETS {
            self.0.write_queued(&queues);
        }
        if !self.0.ending.is_over() {
            queues.iter().for_each(|queue| queue.warn_of_untold());
        }
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Counts a handle of the program, until the result is dropped.
    pub(crate) fn count_handle(self: &Arc<Self>) -> Arc<HandleCount<Rt>> {
        let mut handles = lock(&self.handles);
        handles.upgrade().unwrap_or_else(|| {
            let count = Arc::new(HandleCount(Arc::clone(self)));
            *handles = Arc::downgrade(&count);
            count
        })
    }

    /// Waits until this machine's disk has the queued records. Blocks.
    fn write_queued(&self, queues: &[Arc<SendQueue>]) {
        let alarm = Alarm::new();
        'queues: for queue in queues {
            while queue.unwritten_here(&alarm.waker) > 0 {
                if !alarm.wait(PUBLISHER_PATIENCE) {
                    break 'queues;
                }
            }
        }
        let node = self.node();
        let Some(store) = node.store() else { return };
        let patience = if self.settings.bucket.is_some() { BUCKET_PATIENCE } else { FAR_FUTURE };
        for log in store.unwritten_logs() {
            let end = log.queued();
            let written = wait_until_written(&log, end, &alarm, patience);
            // A shutdown has reported them itself.
            if let Err(why) = written
                && !self.ending.is_over()
            {
                let records = end.0.saturating_sub(log.written().0);
                self.shutdown.untold.add(records, format_args!("{}: {why}", log.name()));
            }
        }
    }
}

/// Waits for the records before `end`. Returns the reason if they cannot be written.
fn wait_until_written(log: &Log, end: Offset, alarm: &Alarm, patience: Duration) -> Result<(), String> {
    loop {
        match log.poll_reached(Watermark::Written, end, &mut Context::from_waker(&alarm.waker)) {
            Poll::Ready(Ok(()) | Err(LogError::Deleted)) => return Ok(()),
            Poll::Ready(Err(error)) => return Err(error.to_string()),
            Poll::Pending => {}
        }
        if let Some(why) = log.stall() {
            return Err(why.to_string());
        }
        if !alarm.wait(patience) {
            return Err("the bucket does not answer".to_owned());
        }
    }
}

/// Lets a thread sleep until a waker is woken.
struct Alarm {
    waker: Waker,
    woken: mpsc::Receiver<()>,
}

struct AlarmWaker(SyncSender<()>);

impl Wake for AlarmWaker {
    fn wake(self: Arc<Self>) {
        let _ = self.0.try_send(()); // it is full if the thread was woken already
    }
}

impl Alarm {
    fn new() -> Alarm {
        let (wake, woken) = mpsc::sync_channel(1);
        Alarm { waker: Arc::new(AlarmWaker(wake)).into(), woken }
    }

    /// Returns false if it was not woken within `time`.
    fn wait(&self, time: Duration) -> bool {
        self.woken.recv_timeout(time).is_ok()
    }
}
