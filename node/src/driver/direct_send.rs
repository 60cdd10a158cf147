//! Lets the thread that commits a record write it to the receiver's socket, which takes less time than waking the connection's task.
//!
//! The task is woken all the same, and does everything else. Any thread can call a waker, with any lock but that of a log's state,
//! so this path waits for no other lock.
//!
//! The sending task does not commit its record itself: that could block its runtime, and takes 5 to 20 % longer.

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use crate::driver::Runtime;
use crate::driver::stream_driver::StreamDriver;
use crate::server::Served;
use crate::sync::Mutex;
use crate::wake::{DriverWaker, lock};

/// `None` once the task has ended. Boxed, since a waker can outlive its connection.
type Connection<Rt> = Option<Box<(Served, StreamDriver<Rt>)>>;

/// The waker of a served connection.
struct DirectSend<Rt: Runtime> {
    connection: Mutex<Connection<Rt>>,
    task: DriverWaker,
}

impl<Rt: Runtime> Wake for DirectSend<Rt> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if Rt::WRITES_ON_ANY_THREAD
            && let Ok(mut connection) = self.connection.try_lock()
            && let Some((served, driver)) = connection.as_deref_mut()
            && served.send_newest()
        {
            driver.flush(served, &mut Context::from_waker(Waker::noop()));
        }
        self.task.wake();
    }
}

/// The task's share. Dropping it closes the connection, which refers to its own waker.
struct Owner<Rt: Runtime>(Arc<DirectSend<Rt>>);

impl<Rt: Runtime> Drop for Owner<Rt> {
    fn drop(&mut self) {
        lock(&self.0.connection).take();
    }
}

/// Serves an accepted connection until it ends.
pub(super) fn serve<Rt: Runtime>(
    served: Served,
    driver: StreamDriver<Rt>,
) -> impl Future<Output = ()> + Send {
    let connection = Mutex::new(Some(Box::new((served, driver))));
    let owner = Owner(Arc::new(DirectSend { connection, task: DriverWaker::default() }));
    let waker = Waker::from(Arc::clone(&owner.0));
    poll_fn(move |cx| {
        owner.0.task.set(cx.waker());
        if let Some((served, driver)) = lock(&owner.0.connection).as_deref_mut() {
            let lost = ready!(driver.poll_drive(served, &waker, cx));
            driver.report(lost, served);
        }
        Poll::Ready(())
    })
}
