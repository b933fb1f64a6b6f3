"""Lets a test replace a method of one handle, as `unittest.mock.patch.object` does.

The stable ABI of Python 3.7 cannot give the handles a `__dict__`.
"""

import threading
from typing import Any, Dict, Tuple

from . import _native

#: By handle and name. A handle stays alive until its methods are restored.
_replacements: Dict[Tuple[Any, str], Any] = {}
_lock = threading.RLock()


def _get(handle: Any, name: str) -> Any:
    if name == "__dict__":
        # A nested patch finds the outer one here.
        return {method: value for (other, method), value in _replacements.copy().items() if other is handle}
    return _replacements.get((handle, name), object.__getattribute__(handle, name))


def _set(handle: Any, name: str, value: Any) -> None:
    cls: Any = type(handle)
    if name.startswith("_") or not callable(getattr(cls, name, None)):
        raise AttributeError("%s of a %s cannot be set; only methods can be replaced" % (name, cls.__name__))
    original = object.__getattribute__(handle, name)
    with _lock:
        _replacements[handle, name] = value
        # Only a class with replacements pays for the look-up.
        cls.__getattribute__ = _get
        # pytest's `monkeypatch` restores a method by setting it.
        if type(value) is type(original) and value == original:
            _delete(handle, name)


def _delete(handle: Any, name: str) -> None:
    cls: Any = type(handle)
    with _lock:
        if (handle, name) not in _replacements:
            raise AttributeError("%s of this %s has not been replaced" % (name, cls.__name__))
        del _replacements[handle, name]
        if not any(type(other) is cls for other, _ in _replacements):
            del cls.__getattribute__


for _name in ("Client", "Consumer", "Events", "PolledReader", "Producer", "Reader", "Rows"):
    for _class in (getattr(_native, _name), getattr(_native, "Sync" + _name)):
        _class.__setattr__, _class.__delattr__ = _set, _delete
