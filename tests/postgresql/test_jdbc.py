"""Runs Jdbc.java on both servers."""

from __future__ import annotations

import os
import shutil
import subprocess
import unittest
from pathlib import Path

from harness import Comparison

VERSION = "42.7.7"
PROGRAM = Path(__file__).resolve().with_name("Jdbc.java")
DRIVER = PROGRAM.parents[2] / f".setup/jdbc/postgresql-{VERSION}.jar"


@unittest.skipUnless(os.environ.get("HSTREAM_TEST_ALL") and shutil.which("mvn"), "needs HSTREAM_TEST_ALL and Maven")
class Jdbc(Comparison):
    def test_everyday_calls(self) -> None:
        if not DRIVER.exists():
            artifact = f"-Dartifact=org.postgresql:postgresql:{VERSION}"
            subprocess.run(["mvn", "-q", "dependency:copy", artifact, f"-DoutputDirectory={DRIVER.parent}"], check=True)
        # The driver names this zone when it connects. Our session stays in UTC, yet the values must be equal.
        java = ["java", "-XX:TieredStopAtLevel=1", "-Duser.timezone=Asia/Kolkata", "-cp", str(DRIVER), str(PROGRAM)]
        self.same(lambda at: at.run(*java, f"jdbc:postgresql://{at.host}:{at.port}/{at.database}"))
