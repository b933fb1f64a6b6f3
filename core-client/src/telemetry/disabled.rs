//! The tracing interface of a build without OpenTelemetry. The compiler removes all calls to it.

use super::Origin;
use crate::{
    error::Error,
    record::{ReceivedBatch, ReceivedRecord, Record, RecordBatch, RecordId},
};

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tracing {}

impl Tracing {
    #[inline]
    pub fn send(self, _stream: &str, _record: &mut Record) -> Option<SendSpan> {
        None
    }

    #[inline]
    pub fn send_batch(self, _stream: &str, _batch: &mut RecordBatch) -> Option<SendSpan> {
        None
    }

    #[inline]
    pub fn rejected(self, _reason: &str) {}

    pub fn record_handler<C, F, H: Fn(ReceivedRecord, C) -> F>(
        self,
        _origin: impl Fn() -> Origin,
        handler: H,
    ) -> H {
        handler
    }

    pub fn batch_handler<C, F, H: Fn(ReceivedBatch, C) -> F>(
        self,
        _origin: impl Fn() -> Origin,
        handler: H,
    ) -> H {
        handler
    }
}

#[derive(Debug, Clone)]
pub(crate) enum SendSpan {}

impl SendSpan {
    pub fn end(self, _result: Result<&RecordId, &Error>) {
        match self {}
    }

    pub fn end_batch(self, _first_error: Option<&Error>) {
        match self {}
    }
}
