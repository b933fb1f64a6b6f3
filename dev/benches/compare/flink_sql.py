"""Runs Flink SQL statements in one Java VM, which keeps its JIT-compiled code between them."""

import glob
import os
import subprocess
from typing import Dict, Sequence

import servers

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "flink", "Statements.java")


class FlinkSql:
    def __init__(self, libraries: str, folder: str, java_flags: Sequence[str], configuration: Dict[str, str]):
        self.log = os.path.join(folder, "log")
        arguments = ["%s=%s" % setting for setting in configuration.items()]
        command = ["java", *java_flags, "-cp", os.path.join(libraries, "*"), PROGRAM, *arguments]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, universal_newlines=True
            )

    def execute(self, statement: str) -> int:
        """Runs a statement to its end. For a query, returns the number of rows in its final result."""
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(" ".join(statement.split()) + "\n")
        self.process.stdin.flush()
        answer = self.process.stdout.readline()
        if not answer:
            with open(self.log) as log:
                raise SystemExit("compare: Flink has failed at %s\n%s" % (statement, log.read()[-4000:]))
        return int(answer)

    def json_table(self, name: str, columns: str, path: str) -> None:
        options = "'connector' = 'filesystem', 'path' = 'file://%s', 'format' = 'json'" % path
        self.execute("CREATE TABLE %s (%s) WITH (%s)" % (name, columns, options))

    def cpu(self) -> float:
        """Seconds of CPU that the VM has used."""
        return servers.cpu_of(self.process.pid)

    def compiler_cpu(self) -> float:
        """The part of `cpu` that the running threads of the JIT compiler have used."""
        total = 0.0
        for thread in glob.glob("/proc/%d/task/*" % self.process.pid):
            try:
                with open(thread + "/comm") as name:
                    if "CompilerThre" in name.read():
                        total += servers.cpu_in(thread + "/stat")
            except (FileNotFoundError, ProcessLookupError):
                # A thread of the last job has ended.
                continue
        return total

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()
