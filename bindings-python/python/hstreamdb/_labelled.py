"""Native values that remember their stored form, because their Python class cannot hold it exactly.

They are appended and bound as parameters in that form. A value that is computed from one of them is an ordinary value.
"""

import datetime
from typing import Any, Optional, Tuple

#: The name and the text of a type label.
Label = Tuple[str, str]


class Labelled:
    _label: Optional[Label] = None


class LabelledText(Labelled, str):
    """An interval with months, or a value outside the range of its Python class."""


class LabelledDateTime(Labelled, datetime.datetime):
    """A timestamp with nanoseconds."""

    @property
    def nanosecond(self) -> int:
        """The nanoseconds beyond the microseconds, as in a `Timestamp` of pandas."""
        return int(self._label[1].rstrip("Z")[-3:]) if self._label else 0

    def __reduce_ex__(self, protocol: Any) -> Any:
        return (*super().__reduce_ex__(protocol), self.__dict__)


class LabelledTime(Labelled, datetime.time):
    """A time of day with nanoseconds."""

    def __reduce_ex__(self, protocol: Any) -> Any:
        return (*super().__reduce_ex__(protocol), self.__dict__)


def remember(nearest: Any, label: Label) -> Labelled:
    """Returns a copy of a string, `datetime` or `time` that is stored as `label`."""
    value: Labelled
    if isinstance(nearest, datetime.datetime):
        value = LabelledDateTime.combine(nearest.date(), nearest.timetz())
    elif isinstance(nearest, datetime.time):
        value = LabelledTime(nearest.hour, nearest.minute, nearest.second, nearest.microsecond)
    else:
        value = LabelledText(nearest)
    value._label = label
    return value
