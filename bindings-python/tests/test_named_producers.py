"""Tests the ways to pass sequence numbers to a named producer."""

from hstreamdb.errors import FailedPreconditionError, InvalidArgumentError, OverloadedError
from table_case import TableCase, library
from timing import LONG_MS


class NamedProducers(TableCase):
    def test_every_append_method_takes_sequence_numbers(self):
        for is_repeat in (False, True):
            with self.client.producer(self.stream, name="job") as producer:
                ids = [producer.append("0", sequence=0), producer.append_nowait("1", sequence=1).result()]
                ids += [producer.submit("2", sequence=2).result()]
                ids += producer.append_many(["3", "4"], sequences=range(3, 5))
                ids += producer.submit_many(["5"], sequences=[5]).result()
                ids += producer.append_many(["6"], sequences=iter([6]))
            self.assertEqual([id.is_duplicate for id in ids], [is_repeat] * 7)
        self.assertEqual([bytes(record.payload) for record in self.records()], [b"%d" % n for n in range(7)])

    def test_a_table_is_appended_once(self):
        rows = [{"n": n} for n in range(50)]
        self.new_stream(rows)
        sources = [self.reader(), self.reader()]
        self.new_stream()
        with self.client.producer(self.stream, name="job") as producer:
            producer.append_many(rows[:20], sequences=range(100, 120))
        for source in sources:
            with self.client.producer(self.stream, name="job") as producer:
                self.assertEqual(producer.append_table(source, first_sequence=100), 50)
        self.assertEqual([record.value() for record in self.records()], rows)

    def test_tracing_keeps_the_sequence_numbers(self):
        with self.connect_sync(tracing=library("opentelemetry.sdk.trace").TracerProvider()) as client:
            for is_repeat in (False, True):
                with client.producer(self.stream, name="job") as producer:
                    ids = [producer.append("a", sequence=1), *producer.append_many(["b"], sequences=[2])]
                self.assertEqual([id.is_duplicate for id in ids], [is_repeat] * 2)
        self.assertEqual(["traceparent" in record.attributes for record in self.records()], [True] * 2)

    def test_a_call_that_refuses_valid_records_stops_the_producer(self):
        self.new_stream([{"n": 1}])
        table = self.reader()
        self.new_stream()
        for error, text, call in [
            (ValueError, "from 0 to 2", lambda producer: producer.append("x", sequence=-1)),
            (ValueError, "from 0 to 2", lambda producer: producer.submit("x", sequence=2**64)),
            (TypeError, "float", lambda producer: producer.append("x", sequence=1.0)),
            (InvalidArgumentError, "needs a sequence number", lambda producer: producer.append("x")),
            (TypeError, "object", lambda producer: producer.append_many(["x", object()], sequences=[1, 2])),
            (InvalidArgumentError, "none", lambda producer: producer.append_table(table, key="none", first_sequence=1)),
        ]:
            with self.client.producer(self.stream, name="job") as producer:
                with self.assertRaisesRegex(error, text):
                    call(producer)
                with self.assertRaisesRegex(FailedPreconditionError, "has stopped.*" + text):
                    producer.append("y", sequence=9)
        self.assertEqual(self.records(), [])

    def test_a_full_buffer_stops_the_producer_at_append_nowait(self):
        with self.client.producer(
            self.stream, name="job", flow_control_records=1, batch_max_age_ms=LONG_MS
        ) as producer:
            producer.append_nowait("buffered", sequence=1)
            with self.assertRaises(OverloadedError):
                producer.append_nowait("refused", sequence=2)
            with self.assertRaisesRegex(FailedPreconditionError, "has stopped"):
                producer.append("later", sequence=3)
        with self.client.producer(self.stream, name="job") as producer:
            producer.append_many(["buffered", "refused", "later"], sequences=[1, 2, 3])
        self.assertEqual([bytes(record.payload) for record in self.records()], [b"buffered", b"refused", b"later"])

    def test_a_single_invalid_record_fails_alone(self):
        with self.client.producer(self.stream, name="job") as producer:
            with self.assertRaises(TypeError):
                producer.append(object(), sequence=1)
            self.assertFalse(producer.append("y", sequence=2).is_duplicate)
