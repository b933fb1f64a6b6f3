"""Explains the error of a program that takes a batch for a record, as in `for record in reader`."""

from ._native import ReceivedBatch, ReceivedRecord


def _missing(batch: object, name: str) -> object:
    text = "'hstreamdb.ReceivedBatch' object has no attribute %r" % name
    if hasattr(ReceivedRecord, name):
        text += "; for single records, loop over the batch, or use reader.records() or consumer.run_records"
    raise AttributeError(text)


ReceivedBatch.__getattr__ = _missing  # type: ignore[attr-defined]
