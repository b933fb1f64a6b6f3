"""Tests what the edition's options change in the binding: values, frames, `fork` and advice."""

import os
import pickle
import unittest
from datetime import date, datetime, timezone
from decimal import Decimal
from typing import Tuple

import hstreamdb
from subscription_case import SubscriptionCase
from table_case import TableCase, library
from test_failures import ScriptCase
from timing import HANG_SECONDS

VALUE = {"at": datetime(2027, 1, 2, tzinfo=timezone.utc), "id": 2**60, "price": Decimal("1.50"), "tag": b"\xff"}


class Values(SubscriptionCase):
    def test_native_is_the_default_of_every_read_and_a_call_overrides_it(self) -> None:
        name = self.subscribe()
        sql = f"SELECT at, id, price, tag FROM {name}"
        with self.connect_sync(edition=2027) as client:
            shard = client.append(name, VALUE).shard_id
            records = [next(client.stream_reader(name).records()), hstreamdb.ReceivedRecord(VALUE, native=True)]
            with client.polled_reader(name, shard, from_="earliest") as polled:
                batches = [*polled.read(), client.stream_reader(name).next_batch()]
            with client.consumer(name) as consumer:
                batches.append(consumer.next_batch())
                batches[-1].nack(0)
                consumer.run_records(records.append, until_caught_up=True)
            records += [pickle.loads(pickle.dumps(records[0])), *batches[0]]
            values = [value for record in records for value in (record.value(), record.row())]
            values += [value for batch in batches for value in batch.values() + batch.rows()]
            values += [*client.execute(sql), *client.select(sql)]
            values += client.query(sql + " EMIT CHANGES LIMIT 1 WITH (START = EARLIEST)")
            self.assertEqual(list(map(repr, values)), [repr(VALUE)] * 19)

            client.execute(f"CREATE TABLE {name}_t (day DATE PRIMARY KEY)")
            [returned] = client.execute_query(f"INSERT INTO {name}_t VALUES ('2027-01-02') RETURNING day")
            self.assertEqual(returned, {"day": date(2027, 1, 2)})
            self.assertEqual(records[0].row(native=False)["price"], 1.5)
            self.assertIsInstance(client.execute(sql, native=False)[0]["at"], str)


class Frames(TableCase):
    def test_frames_follow_the_options_of_their_producer(self) -> None:
        pd, frames, _ = library("pandas"), library("hstreamdb.frames"), library("pyarrow")
        frame, undeclared = pd.DataFrame({"day": ["2027-01-02"], "extra": [1]}), self.stream
        self.stream += "_declared"
        with self.connect_sync(edition=2027) as client, self.assertLogs("hstreamdb", "WARNING"):
            client.execute(f"CREATE STREAM {self.stream} (day DATE)")
            for append in (hstreamdb.sync.SyncProducer.append_table, frames.append):
                with client.producer(self.stream) as producer:
                    append(producer, frame)
                    with self.assertRaisesRegex(hstreamdb.InvalidArgumentError, "row 0: column day"):
                        append(producer, frame.assign(day="soon"))
                    append(producer, frame.assign(day="later"), on_misfit="ignore")
                for stream in (self.stream, undeclared):
                    with client.producer(stream, convert=True) as producer:
                        append(producer, frame)
            self.assertEqual(client.execute(f"SELECT * FROM {undeclared}"), frame.to_dict("records") * 2)
        days = [record.value(native=True)["day"] for record in self.records()]
        self.assertEqual(days, ["2027-01-02", "later", date(2027, 1, 2)] * 2)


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
                return await hstreamdb.connect(url, edition=2027)

            async def echo():
                return await with_asyncio.echo("asyncio")

            client = hstreamdb.sync.connect(url, edition=2027, token_provider=lambda: "token")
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

    def test_values_that_change_their_type_get_one_warning_with_native(self) -> None:
        _, log = self.output("""
            from datetime import datetime

            for edition in (None, 2027, 2027):
                print(edition, file=sys.stderr)
                client = hstreamdb.sync.connect(url, edition=edition)
                client.append_many(name, [{"at": datetime.now()}, '{"n": 1}'])
                client.stream_reader(name).next_batch().values()
        """)
        self.assertRegex(log, r"^None\n2027\n.*timezone.utc.*\n.*record.json.*\n2027\n$")

    def test_the_exit_reports_unread_errors_and_sends_submitted_records(self) -> None:
        printed, log = self.output("""
            client = hstreamdb.sync.connect(url, edition=2027)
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
