"""Rejects an import in a subinterpreter before the rest of the package loads."""

from typing import Any

for _name in ("_interpreters", "_xxsubinterpreters"):
    try:
        _interpreters: Any = __import__(_name)
        _current, _main = _interpreters.get_current(), _interpreters.get_main()
    except (ImportError, AttributeError):
        continue
    if _current != _main:
        raise ImportError(
            "hstreamdb works in the main interpreter only: its threads serve one interpreter of a process. "
            "Use a separate process (multiprocessing, spawn) instead of a subinterpreter"
        )
    break
