"""Tests what shows only in a whole program: `fork`, the warnings that a process logs once, and the exit."""

import os
import unittest
from typing import Tuple

from test_failures import ScriptCase
from timing import HANG_SECONDS


class Programs(ScriptCase):
    def output(self, script: str) -> Tuple[str, str]:
        process = self.start(script, self.subscribe())
        printed, log = process.communicate(timeout=HANG_SECONDS)
        self.assertEqual(process.returncode, 0, log)
        return printed, log

    @unittest.skipUnless(hasattr(os, "fork"), "there is no fork here")
    def test_a_client_reconnects_after_fork_and_its_handles_stay_closed(self) -> None:
        printed, log = self.output("""
            import os

            def in_child(*calls):
                if os.fork():
                    return os.wait()
                for call in calls:
                    try:
                        print(call())
                    except hstreamdb.ClosedError as error:
                        print("closed" if "after fork" in str(error) else error)
                os._exit(0)

            async def connect():
                return await hstreamdb.connect(url)

            async def echo():
                return await with_asyncio.echo("asyncio")

            client = hstreamdb.sync.connect(url, token_provider=lambda: "token")
            with_asyncio = asyncio.run(connect())
            producer, consumer = client.producer(name).open(), client.consumer(name).start()
            append = lambda: client.append(name, b"1").batch_index
            append()
            in_child(append, producer.flush, consumer.next_batch, lambda: asyncio.run(echo()), client.close)
            print(len(list(client.stream_reader(name, until="latest").records())))
            client.close()
            in_child(append)
        """)
        self.assertEqual(printed.split(), ["0", "closed", "closed", "asyncio", "None", "2", "closed"], log)

    def test_values_that_change_their_type_get_one_warning(self) -> None:
        _, log = self.output("""
            from datetime import datetime

            for turn in ("first", "second"):
                print(turn, file=sys.stderr)
                client = hstreamdb.sync.connect(url)
                client.append_many(name, [{"at": datetime.now()}, '{"n": 1}'])
                client.stream_reader(name).next_batch().values()
        """)
        self.assertRegex(log, r"^first\n.*timezone.utc.*\n.*record.json.*\nsecond\n$")

    def test_the_exit_reports_unread_errors_and_sends_submitted_records(self) -> None:
        printed, log = self.output("""
            client = hstreamdb.sync.connect(url)
            client.query("DROP STREAM a")
            kept = client.query("CREATE STREAM a")
            try:
                client.query("SHOW STREAMS").all()
            except hstreamdb.InvalidArgumentError:
                print(name)
            producer = client.producer(name, batch_max_age_ms=3_600_000).open()
            producer.submit(b"last")
        """)
        self.assertRegex(log, r"^.*never read.*DROP.*\n.*never read.*CREATE.*\n$")
        self.assertEqual(self.read(printed.strip(), 1)[0].payload, b"last")
