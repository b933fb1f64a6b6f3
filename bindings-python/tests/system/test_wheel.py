"""Checks the built extension with third-party tools."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from server_process import ROOT
from timing import HANG_SECONDS

HERE = Path(__file__).resolve().parent
#: stubtest demands `async def` for a coroutine function, but these return futures. So it gets the native methods.
STUBTEST = """
import sys, hstreamdb, mypy.stubtest
for cls in hstreamdb._coroutine_methods._PLAIN_METHODS:
    for name, method in list(vars(cls).items()):
        if type(method) is hstreamdb._coroutine_methods.CoroutineMethod:
            setattr(cls, name, method._method)
sys.exit(mypy.stubtest.main())
"""


class Wheel(unittest.TestCase):
    def check(self, *command: object) -> None:
        with tempfile.TemporaryDirectory() as folder:
            done = subprocess.run(
                list(map(str, command)), cwd=folder, capture_output=True, text=True, timeout=HANG_SECONDS
            )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)

    def test_the_stubs_match_the_installed_package(self) -> None:
        options = ["--mypy-config-file", HERE / "stubtest.ini", "--allowlist", HERE / "stubtest-allowed.txt"]
        self.check(sys.executable, "-c", STUBTEST, "hstreamdb", *options)

    def test_the_extension_imports_only_the_stable_abi(self) -> None:
        [wheel] = Path(ROOT, ".setup", "wheel").glob("hstreamdb-*.whl")
        self.check(Path(ROOT, "bindings-python", "abi.sh"), wheel)
