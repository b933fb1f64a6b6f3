"""Creates OpenTelemetry spans. Imported only by a client with the option `tracing`."""

import contextlib
import contextvars
import itertools
from typing import Any, Dict, Iterable, Iterator, List, Mapping, Optional, Tuple

from ._native import CodecError, ReceivedRecord, __version__
from .record_id import RecordId

try:
    from opentelemetry import context, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ImportError:
    raise ImportError("the option tracing needs the package opentelemetry-api: install hstreamdb[tracing]") from None

_MAX_LINKS = 128
_PROPAGATOR = TraceContextTextMapPropagator()
#: The `process` span of the running handler. One of the handler's own spans may be the current one.
_processing: "contextvars.ContextVar[Any]" = contextvars.ContextVar("hstreamdb_span", default=trace.INVALID_SPAN)


def _context_of(attributes: Mapping[str, str]) -> Any:
    """Returns the span context in a record's attributes. It is invalid if they have none."""
    return trace.get_current_span(_PROPAGATOR.extract(attributes, context.Context())).get_span_context()


def _links(contexts: Iterable[Any]) -> List[Any]:
    distinct = {(each.trace_id, each.span_id): each for each in contexts if each.is_valid}
    return [trace.Link(each) for each in itertools.islice(distinct.values(), _MAX_LINKS)]


def _operation(name: str) -> Dict[str, Any]:
    return {"messaging.system": "hstreamdb", "messaging.operation.name": name, "messaging.operation.type": name}


def _message(key: str, size: int) -> Dict[str, Any]:
    return {"messaging.message.body.size": size, **({"messaging.hstreamdb.message.key": key} if key else {})}


def _location(record_id: RecordId) -> Dict[str, Any]:
    return {"messaging.message.id": str(record_id), "messaging.destination.partition.id": str(record_id.shard_id)}


def _fail(span: Any, kind: str, message: str) -> None:
    span.set_attribute("error.type", kind)
    span.set_status(trace.Status(trace.StatusCode.ERROR, message))


class Tracer:
    """The spans of one client. `provider` is a `TracerProvider`, or `True` for the global one."""

    def __init__(self, provider: Any) -> None:
        if provider is not True and not hasattr(provider, "get_tracer"):
            raise TypeError("tracing: expected a bool or a TracerProvider, got %s" % type(provider).__name__)
        self._tracer = trace.get_tracer("hstreamdb", __version__, None if provider is True else provider)

    def start_send(
        self, stream: str, count: Optional[int], single: Optional[Tuple[str, int]], carried: List[Tuple[str, str]]
    ) -> Tuple[Any, List[Tuple[str, str]], List[bool]]:
        """Starts the span of an append.

        `single` is the key and size of the record, or `None` for a bulk append. `carried` has the distinct pairs of
        `traceparent` and `tracestate` that the records already have. Returns the span, its context as record
        attributes, and whether each carried pair is valid.
        """
        contexts = [_context_of({"traceparent": parent, "tracestate": state}) for parent, state in carried]
        attributes = {**_operation("send"), "messaging.destination.name": stream}
        if count is not None:
            attributes.update(_message(*single) if single else {"messaging.batch.message_count": count})
        span = self._tracer.start_span(
            "send " + stream, kind=trace.SpanKind.PRODUCER, attributes=attributes, links=_links(contexts)
        )
        injected: Dict[str, str] = {}
        _PROPAGATOR.inject(injected, trace.set_span_in_context(span))
        return span, list(injected.items()), [each.is_valid for each in contexts]

    def end_send(
        self, span: Any, time_ns: int, record_id: Optional[RecordId], failure: Optional[Tuple[str, str]]
    ) -> None:
        """Ends the span of an append. `failure` is the error's kind and message."""
        if record_id is not None:
            span.set_attributes(_location(record_id))
        if failure is not None:
            _fail(span, *failure)
        span.end(time_ns)

    def rejected(self, reason: str) -> None:
        """Marks the span of the calling handler as failed, because it has rejected records."""
        span = _processing.get()
        if span.is_recording():
            _fail(span, "rejected", reason)

    @contextlib.contextmanager
    def process(
        self, subscription: str, name: str, stream: Optional[str], node: Optional[Tuple[str, int]], work: Any
    ) -> Iterator[None]:
        """Makes a new span current during one call of a handler. `node` is a host and a port."""
        attributes = {**_operation("process"), "messaging.destination.subscription.name": subscription}
        if stream is not None:
            attributes["messaging.destination.name"] = stream
        if node is not None:
            attributes["server.address"], attributes["server.port"] = node
        parent = trace.INVALID_SPAN_CONTEXT
        if isinstance(work, ReceivedRecord):
            parent = _context_of(work.attributes)
            links = _links([parent])
            attributes.update(_location(work.id), **_message(work.key, len(work.payload)))
        else:
            try:
                links = _links(_context_of(each) for each in _distinct(work.attributes))
            except CodecError:
                # The handler gets this error when it reads the batch.
                links = []
            attributes["messaging.batch.message_count"] = len(work)
            if work.ids[-1].shard_id == work.shard_id:
                attributes["messaging.destination.partition.id"] = str(work.shard_id)
        span = self._tracer.start_span(
            name,
            trace.set_span_in_context(trace.NonRecordingSpan(parent)),
            trace.SpanKind.CONSUMER,
            attributes,
            links,
        )
        token, outer = context.attach(trace.set_span_in_context(span)), _processing.set(span)
        try:
            yield
        except BaseException as error:
            span.record_exception(error)
            _fail(span, type(error).__name__, str(error))
            raise
        finally:
            _processing.reset(outer)
            context.detach(token)
            span.end()


def _distinct(records: List[Dict[str, str]]) -> Iterable[Dict[str, str]]:
    """The records of a bulk append share one context, which is then parsed once."""
    return {each.get("traceparent"): each for each in records}.values()
