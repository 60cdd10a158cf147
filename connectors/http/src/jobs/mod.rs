//! `/v1/jobs/NAME` and `/v1/answers/NAME`: workers that speak only HTTP (spec/31-http.md).
//!
//! ```text
//!             gather             take                   answer
//!   node  ------------> stock -----------> table -----------------------> node
//!     ^                   |                 |  ^ renew
//!     +-------------------+-----------------+--+
//!         not taken in a second;  the lease is over;  the service stops
//! ```
//!
//! | file | contents |
//! |---|---|
//! | `request` | the parameters of a take, and the answers |
//! | `worker` | the native worker that all clients of a group share, and its stock |
//! | `places` | the order of the takes that wait |
//! | `held`, `table` | a job that a client has; all of them, with receipts and leases |
//! | `queues` | the workers and the table, their upkeep and their stop |
//! | `take`, `answer` | the two routes |

mod answer;
mod held;
mod places;
mod queues;
mod request;
mod table;
mod take;
mod worker;

use std::sync::Arc;

use hyper::Method;
use hyper::http::request::Parts;
use netchan::{ChannelName, Permissions};

pub(crate) use self::queues::Queues;
use self::request::{Answer, Take};
use crate::access::Client;
use crate::fields::Parameters;
use crate::response::{Refusal, Response};
use crate::stream::{Streams, Upload};

/// A request to one of the two routes.
pub(crate) struct Call<'a> {
    pub(crate) queues: &'a Arc<Queues>,
    pub(crate) streams: &'a Streams,
    pub(crate) client: Client,
    pub(crate) name: ChannelName,
}

impl Call<'_> {
    pub(crate) async fn take(self, request: &Parts, body: &mut Upload) -> Result<Response, Refusal> {
        self.admit(request)?;
        let take = Take::parse(request)?;
        if !self.streams.read_body(request, body).await?.is_empty() {
            return Err(Refusal::invalid("this request has no body; its parameters belong in the URL"));
        }
        take::run(&self, &take).await
    }

    pub(crate) async fn answer(self, request: &Parts, body: &mut Upload) -> Result<Response, Refusal> {
        self.admit(request)?;
        Parameters::parse(request, &[])?;
        let payload = self.streams.read_body(request, body).await?;
        self.permit()?;
        answer::run(self.queues, &self.name, Answer::parse_all(payload.text())?, payload).await
    }

    fn admit(&self, request: &Parts) -> Result<(), Refusal> {
        if request.method == Method::POST { self.permit() } else { Err(Refusal::method("POST")) }
    }

    fn permit(&self) -> Result<(), Refusal> {
        self.client.require(Permissions::WORK, &self.name)
    }
}
