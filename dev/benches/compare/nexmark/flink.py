"""Runs the queries on Flink SQL, with the settings that use the least CPU."""

import os
from typing import Sequence

from flink_sql import FlinkSql

from nexmark import results
from nexmark.events import FIELDS, Events
from nexmark.statements import FLINK_SPELLING, Query

#: With a fixed set of compiler threads, their CPU time can be left out.
JAVA_FLAGS = ["-Xms4g", "-Xmx4g", "-XX:+UseParallelGC", "-XX:-UseDynamicNumberOfCompilerThreads"]
CONFIGURATION = {
    "parallelism.default": "1",
    "pipeline.object-reuse": "true",
    "table.local-time-zone": "UTC",
    # The settings in the README of github.com/nexmark/nexmark.
    "table.exec.mini-batch.enabled": "true",
    "table.exec.mini-batch.allow-latency": "2s",
    "table.exec.mini-batch.size": "5000",
}
EVENT_TIME = ", t AS TO_TIMESTAMP_LTZ(ts, 3), WATERMARK FOR t AS t - INTERVAL '4' SECOND"
#: The warm-up of a query has this fraction of the events.
WARM_UP_DIVISOR = 10
#: A job over this many events measures the cost of planning and starting a job.
BASELINE_EVENTS = 50


class Flink:
    """A Java VM with a database for each set of events."""

    def __init__(self, libraries: str, folder: str):
        os.mkdir(folder)
        self.folder = folder
        self.sql = FlinkSql(libraries, folder, JAVA_FLAGS, CONFIGURATION)

    def load(self, events: Events) -> None:
        """Replaces the events."""
        folder = os.path.join(self.folder, os.path.basename(events.folder))
        self.warm_up = Events(events.count // WARM_UP_DIVISOR, events.tables, os.path.join(folder, "warm_up"))
        self.create_database("measured", events)
        self.create_database("warm_up", self.warm_up)
        self.create_database("baseline", Events(BASELINE_EVENTS, events.tables, os.path.join(folder, "baseline")))

    def create_database(self, name: str, events: Events) -> None:
        self.sql.execute("USE default_database")
        self.sql.execute("DROP DATABASE IF EXISTS %s CASCADE" % name)
        self.sql.execute("CREATE DATABASE " + name)
        self.sql.execute("USE " + name)
        for table in events.tables:
            path = events.write(table)
            key = ", PRIMARY KEY (id) NOT ENFORCED" if table == "side" else ""
            self.sql.json_table(table, FIELDS[table] + EVENT_TIME + key, path)
            if table == "bid":
                self.sql.json_table("clocked_bid", FIELDS[table] + ", clock AS PROCTIME()", path)

    def warm(self, queries: Sequence[Query]) -> None:
        """Lets the VM compile the code that all jobs share."""
        for query in queries:
            self.cpu_of_job("measured", query)

    def run(self, query: Query) -> float:
        """Returns the seconds of CPU for the events, without planning, job start-up and JIT compilation."""
        self.sql.execute("USE warm_up")
        found = self.sql.execute(query.sql.format(**FLINK_SPELLING))
        expected = results.compute_expected(self.warm_up, query)
        if found != expected and not query.summary:
            raise SystemExit("compare: Flink has %d results for %s, and DuckDB has %d" % (found, query.name, expected))
        baseline = self.cpu_of_job("baseline", query)
        return self.cpu_of_job("measured", query) - baseline

    def cpu_of_job(self, database: str, query: Query) -> float:
        self.sql.execute("USE " + database)
        self.sql.execute("DROP TABLE IF EXISTS discarded")
        before = self.sql.cpu() - self.sql.compiler_cpu()
        select = query.sql.format(**FLINK_SPELLING)
        self.sql.execute("CREATE TABLE discarded WITH ('connector' = 'blackhole') AS " + select)
        return self.sql.cpu() - self.sql.compiler_cpu() - before

    def stop(self) -> None:
        self.sql.stop()
