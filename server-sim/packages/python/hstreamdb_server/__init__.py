"""The programs `hstream-server` and `hstream`. Both are on the PATH where this package is installed."""

import os
import sys

__all__ = ["binary", "run", "run_command_line"]


def binary() -> str:
    """Path of `hstream-server`."""
    return _path("hstream-server")


def run() -> None:
    """Replaces this process with `hstream-server`, with the same arguments."""
    _execute("hstream-server")


def run_command_line() -> None:
    """Replaces this process with `hstream`, with the same arguments."""
    _execute("hstream")


def _path(program: str) -> str:
    return os.path.join(os.path.dirname(os.path.abspath(__file__)), program)


def _execute(program: str) -> None:
    # Signals then reach the program itself, and its exit status is that of this process.
    os.execv(_path(program), [program] + sys.argv[1:])
