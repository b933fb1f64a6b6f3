"""Replacements for the protobuf messages of the upstream client, without a dependency on protobuf.

They cover only the messages that programs build or inspect, including field assignment and oneof groups.
"""

from typing import Any, Dict, List, Optional, Tuple

from ..record_id import RecordId


class _Enum:
    """An enum with the interface of protobuf's enum wrappers."""

    def __init__(self, name: str, **numbers: int) -> None:
        self._name = name
        self._numbers = numbers

    def Value(self, name: str) -> int:
        """Returns the number for a name."""
        if name not in self._numbers:
            raise ValueError("%s has no value %r; it has %s" % (self._name, name, ", ".join(self._numbers)))
        return self._numbers[name]

    def Name(self, number: int) -> str:
        """Returns the name for a number."""
        for name, each in self._numbers.items():
            if each == number:
                return name
        raise ValueError("%s has no name for %r; it has %s" % (self._name, number, ", ".join(self._numbers)))

    def keys(self) -> List[str]:
        """Returns all names."""
        return list(self._numbers)

    def values(self) -> List[int]:
        """Returns all numbers."""
        return list(self._numbers.values())

    def items(self) -> List[Tuple[str, int]]:
        """Returns all (name, number) pairs."""
        return list(self._numbers.items())

    def __repr__(self) -> str:
        return self._name


class SpecialOffsetEnum(_Enum):
    """The start and the end of a stream."""

    #: The oldest available record.
    EARLIEST = 0
    #: After the newest record.
    LATEST = 1


#: Where a subscription or a reader starts: `SpecialOffset.EARLIEST` or `SpecialOffset.LATEST`, which are numbers.
SpecialOffset = SpecialOffsetEnum("SpecialOffset", EARLIEST=0, LATEST=1)


class _Message:
    """A message with default values, nested messages and an optional oneof group."""

    #: Maps each field name to its default value or its message class.
    _FIELDS: Dict[str, Any] = {}
    #: Bit width of each integer field; negative for signed fields.
    _BITS: Dict[str, int] = {}
    #: Name of the oneof group.
    _ONE_OF: Optional[str] = None

    _values: Dict[str, Any]
    _parent: Optional[Tuple["_Message", str]]

    def __init__(self, **fields: Any) -> None:
        object.__setattr__(self, "_values", {})
        object.__setattr__(self, "_parent", None)
        for name, value in fields.items():
            if value is None:
                continue
            if isinstance(self._default(name), type):
                self._message(name)._assign(value)
            else:
                setattr(self, name, value)

    def _default(self, name: str) -> Any:
        if name not in self._FIELDS:
            known = ", ".join(self._FIELDS)
            raise AttributeError("%s has no field %r; it has %s" % (type(self).__name__, name, known))
        return self._FIELDS[name]

    def _assign(self, value: Any) -> None:
        """Copies the fields from a dict, a message of this class, or the equivalent protobuf message."""
        self.SetInParent()
        for name in self._FIELDS:
            if isinstance(value, dict):
                if name in value:
                    setattr(self, name, value[name])
            else:
                setattr(self, name, getattr(value, name))

    def _message(self, name: str) -> "_Message":
        """Returns a nested message. Assigning to one of its fields marks it as set in this message."""
        if name not in self._values:
            message: _Message = self._FIELDS[name]()
            object.__setattr__(message, "_parent", (self, name))
            return message
        found: _Message = self._values[name]
        return found

    def _set(self, name: str, value: Any) -> None:
        if self._ONE_OF is not None:
            self._values.clear()
        self._values[name] = value
        self.SetInParent()

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        default = self._default(name)
        if isinstance(default, type):
            return self._message(name)
        return self._values.get(name, default)

    def __setattr__(self, name: str, value: Any) -> None:
        default = self._default(name)
        if isinstance(default, type):
            raise AttributeError("%s.%s is a message: assign its fields" % (type(self).__name__, name))
        self._set(name, self._checked(name, value, default))

    def _checked(self, name: str, value: Any, default: Any) -> Any:
        where = "%s.%s" % (type(self).__name__, name)
        if isinstance(default, bool):
            return bool(value)
        if not isinstance(value, int):
            raise TypeError("%s: expected an integer, got %r" % (where, value))
        bits = self._BITS[name]
        low, high = (-(1 << -bits - 1), 1 << -bits - 1) if bits < 0 else (0, 1 << bits)
        if not low <= value < high:
            raise ValueError("%s: %d is outside %d to %d" % (where, value, low, high - 1))
        return int(value)

    def SetInParent(self) -> None:
        """Marks this message as set in its parent."""
        if self._parent is not None:
            parent, name = self._parent
            if parent._values.get(name) is not self:
                parent._set(name, self)

    def WhichOneof(self, group: str) -> Optional[str]:
        """Returns the name of the field that is set in the oneof group, or None."""
        if group != self._ONE_OF:
            raise ValueError("%s has no group %r" % (type(self).__name__, group))
        return next(iter(self._values), None)

    def HasField(self, name: str) -> bool:
        """Returns whether the field is set."""
        if name == self._ONE_OF:
            return bool(self._values)
        if name not in self._FIELDS:
            raise ValueError("%s has no field %r" % (type(self).__name__, name))
        return name in self._values

    def ClearField(self, name: str) -> None:
        """Clears a field or a oneof group."""
        if name == self._ONE_OF:
            self._values.clear()
        elif name not in self._FIELDS:
            raise ValueError("%s has no field %r" % (type(self).__name__, name))
        self._values.pop(name, None)

    def Clear(self) -> None:
        """Clears all fields."""
        self._values.clear()

    def CopyFrom(self, other: "_Message") -> None:
        """Replaces the content with that of another message of the same class."""
        if other is not self:
            self.Clear()
            self.MergeFrom(other)

    def MergeFrom(self, other: "_Message") -> None:
        """Copies the fields that are set in another message of the same class."""
        if not isinstance(other, type(self)):
            raise TypeError("expected a %s, got %r" % (type(self).__name__, other))
        for name, value in list(other._values.items()):
            if isinstance(value, _Message):
                mine = self._message(name)
                mine.SetInParent()
                mine.MergeFrom(value)
            else:
                self._set(name, value)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, _Message) or type(other) is not type(self):
            return NotImplemented
        # Outside a oneof group, an unset field equals a field with the default value.
        if self._ONE_OF is None:
            return all(getattr(self, name) == getattr(other, name) for name in self._FIELDS)
        return self._values == other._values

    # Messages are mutable.
    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        fields = ", ".join("%s=%r" % each for each in self._values.items())
        return "%s(%s)" % (type(self).__name__, fields)


class RecordIdMessage(_Message):
    """The record id in a `ShardOffset`."""

    _FIELDS = {"shardId": 0, "batchId": 0, "batchIndex": 0}
    _BITS = {"shardId": 64, "batchId": 64, "batchIndex": 32}

    shardId: int
    batchId: int
    batchIndex: int


class TimestampOffset(_Message):
    """The timestamp in a `ShardOffset`, in milliseconds since 1970."""

    _FIELDS = {"timestampInMs": 0, "strictAccuracy": False}
    _BITS = {"timestampInMs": -64}

    timestampInMs: int
    strictAccuracy: bool


class ShardOffset(_Message):
    """A position in a shard.

    Set one of the three fields: `offset.specialOffset = SpecialOffset.EARLIEST`, `offset.recordOffset.batchId = 1` or
    `offset.timestampOffset.timestampInMs = 1`.
    """

    _FIELDS = {"specialOffset": 0, "recordOffset": RecordIdMessage, "timestampOffset": TimestampOffset}
    _BITS = {"specialOffset": -32}
    _ONE_OF = "offset"

    specialOffset: int
    recordOffset: RecordIdMessage
    timestampOffset: TimestampOffset

    def _checked(self, name: str, value: Any, default: Any) -> Any:
        if isinstance(value, str):
            value = SpecialOffset.Value(value)
        return super()._checked(name, value, default)


def start_of(offset: Any) -> "str | int | RecordId | None":
    """Converts a `ShardOffset`, ours or protobuf's, to a `from_` value. Returns None if no field is set."""
    which = offset.WhichOneof("offset")
    if which == "specialOffset":
        return {0: "earliest", 1: "latest"}.get(offset.specialOffset)
    if which == "recordOffset":
        record = offset.recordOffset
        return RecordId(record.shardId, record.batchId, record.batchIndex)
    if which == "timestampOffset":
        return int(offset.timestampOffset.timestampInMs)
    return None
