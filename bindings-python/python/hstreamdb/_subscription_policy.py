"""The policy of a subscription. Programs unpack its tuple, so later settings are attributes."""

from typing import NamedTuple, Optional


class _SubscriptionPolicy(NamedTuple):
    #: Whether the records of a disconnected consumer are redelivered without waiting for the ack timeout.
    redeliver_on_disconnect: bool
    #: Number of deliveries after which a record moves to the dead-letter stream, or 0 if there is no limit.
    max_deliveries: int
    #: The dead-letter stream, if there is one.
    dead_letter_stream: Optional[str]
    #: Milliseconds before the first redelivery of a failed record, or 0 if there is no back-off.
    backoff_base_ms: int
    #: Maximum milliseconds before a redelivery, or 0 for the default.
    backoff_max_ms: int
    #: Whether a record waits until all earlier records of its key are acknowledged or dead-lettered.
    strict_order: bool


class SubscriptionPolicy(_SubscriptionPolicy):
    """The settings of a subscription that control redelivery. Each field is the option of the same name.

    `shared` is an attribute, and not part of the tuple.
    """

    #: Whether all consumers share every shard.
    shared: bool = False

    def __new__(
        cls,
        redeliver_on_disconnect: bool,
        max_deliveries: int,
        dead_letter_stream: Optional[str],
        backoff_base_ms: int,
        backoff_max_ms: int,
        strict_order: bool,
        shared: bool = False,
    ) -> "SubscriptionPolicy":
        policy = super().__new__(
            cls,
            redeliver_on_disconnect,
            max_deliveries,
            dead_letter_stream,
            backoff_base_ms,
            backoff_max_ms,
            strict_order,
        )
        policy.shared = shared
        return policy


# Documentation and pickles use the public module.
SubscriptionPolicy.__module__ = "hstreamdb.resources"
