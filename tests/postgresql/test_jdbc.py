"""Runs Jdbc.java on both servers."""

from __future__ import annotations

import os
import shutil
import subprocess
import unittest
from pathlib import Path

from harness import Comparison, Endpoint

VERSION = "42.7.7"
PROGRAM = Path(__file__).resolve().with_name("Jdbc.java")
DRIVER = PROGRAM.parents[2] / f".setup/jdbc/postgresql-{VERSION}.jar"


def run(at: Endpoint, zone: str, *arguments: str) -> str:
    """The driver names the zone when it connects."""
    java = ["java", "-XX:TieredStopAtLevel=1", f"-Duser.timezone={zone}", "-cp", str(DRIVER), str(PROGRAM)]
    return at.run(*java, f"jdbc:postgresql://{at.host}:{at.port}/{at.database}", *arguments)


@unittest.skipUnless(os.environ.get("HSTREAM_TEST_ALL") and shutil.which("mvn"), "needs HSTREAM_TEST_ALL and Maven")
class Jdbc(Comparison):
    @classmethod
    def setUpClass(cls) -> None:
        if not DRIVER.exists():
            artifact = f"-Dartifact=org.postgresql:postgresql:{VERSION}"
            subprocess.run(["mvn", "-q", "dependency:copy", artifact, f"-DoutputDirectory={DRIVER.parent}"], check=True)

    def test_everyday_calls(self) -> None:
        self.same(lambda at: run(at, "Asia/Kolkata"))

    def test_local_times(self) -> None:
        self.same(lambda at: run(at, "America/New_York", "local"))
