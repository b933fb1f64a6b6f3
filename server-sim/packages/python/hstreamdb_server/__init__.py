"""The `hstream-server` and `hstream` executables. Installing this package puts both on the PATH."""

import os
import sys

__all__ = ["binary", "run", "run_command_line"]


def binary() -> str:
    """Returns the path of the `hstream-server` executable."""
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
    # With exec, the program receives signals directly and sets the exit status.
    os.execv(_path(program), [program] + sys.argv[1:])
