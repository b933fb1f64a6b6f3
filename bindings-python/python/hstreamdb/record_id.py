"""The `RecordId` type."""

from typing import NamedTuple

from ._native import _parse_record_id


class RecordId(NamedTuple):
    """The id of a stored record: a tuple of three integers, ordered by position within a shard.

    >>> id = RecordId(1, 2, 9)
    >>> str(id)
    '1-2-9'
    >>> RecordId.parse("1-2-9") == id == (1, 2, 9)
    True
    >>> id < RecordId(1, 2, 10)
    True
    """

    shard_id: int
    batch_id: int
    batch_index: int

    @staticmethod
    def parse(text: str) -> "RecordId":
        """Parses an id of the form `<shard>-<batch>-<index>`.

        Raises `InvalidArgumentError` for malformed text.
        """
        return RecordId(*_parse_record_id(text))

    @property
    def is_duplicate(self) -> bool:
        """Whether the append skipped the record, because its idempotency key or sequence number was already stored.

        Only the shard of such an id is known.
        """
        return self.batch_id == 0 and self.shard_id != 0

    def __str__(self) -> str:
        return "%d-%d-%d" % self


# Documentation and pickles use the public import path.
RecordId.__module__ = "hstreamdb"
