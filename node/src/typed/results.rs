//! Encodes the results of jobs, and decodes the answers to calls.

use netchan_proto::groups::UNSTORED;
use netchan_proto::{ChannelName, Record};

use super::binding::split_labels;
use super::{Beside, CodecError, Coded, ENCRYPTION, Form, Parts, decode_error};
use crate::error::Error;

/// Earlier builds can make and answer such a call, so its result keeps the binding that they use (NC-VAL-023).
fn is_bare_call(job: &Record, is_stored: bool) -> bool {
    !is_stored && job.key().is_none() && job.as_ref().headers.is_empty()
}

impl<T: 'static> Form<T> {
    /// Encodes the result of a `job` of `channel`. It is bound to the job's key, which its record gets.
    pub(crate) fn encode_result(
        &self,
        result: &T,
        job: &Record,
        channel: &ChannelName,
    ) -> Result<Coded, Error> {
        let is_result = !is_bare_call(job, job.offset.0 < UNSTORED);
        let mut parts = Parts::default();
        self.apply(result, &Beside { channel, key: job.as_ref().key, headers: &[], is_result }, &mut parts)?;
        Ok(Coded { parts, with: None })
    }

    /// Decodes the answer to the `job` that a caller has sent to `channel`.
    pub(crate) fn decode_answer(
        &self,
        answer: &Record,
        job: &Record,
        is_stored: bool,
        channel: &ChannelName,
    ) -> Result<T, Error> {
        // A job that is done without a result has an empty answer, whatever the codec.
        if answer.payload.is_empty()
            && let Ok(nothing) = (Box::new(()) as Box<dyn std::any::Any>).downcast()
        {
            return Ok(*nothing);
        }
        let codec = &self.0.codec;
        let failed = |failure| decode_error(answer, channel, failure);
        if self.encrypts() && answer.payload == job.payload {
            let error = CodecError::new("the answer is the job itself, not a result");
            return Err(failed((ENCRYPTION, error)));
        }
        // After a lost connection the answer can come from `NAME.results`, with its labels.
        let headers = answer.as_ref().headers;
        let headers = split_labels(headers).map_or(headers, |(_, own)| own);
        let beside =
            Beside { channel, key: job.as_ref().key, headers, is_result: !is_bare_call(job, is_stored) };
        let bytes = self.undo(&answer.payload, &beside).map_err(failed)?;
        let result = codec.decode(&bytes).map_err(|error| failed((codec.name(), error)))?;
        self.check_shape(&result, headers).map_err(failed)?;
        Ok(result)
    }
}
