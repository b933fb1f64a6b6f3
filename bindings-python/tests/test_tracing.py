"""Tests the `tracing` option with the OpenTelemetry SDK and an in-memory exporter."""

import subprocess
import sys
import time

import hstreamdb
import hstreamdb.sync
from server_process import run
from subscription_case import SubscriptionCase, optional
from timing import HANG_SECONDS

FOREIGN = {"traceparent": "00-%s-%s-01" % ("1" * 32, "2" * 16), "tracestate": "vendor=x"}


def ids(context):
    return "%032x-%016x" % (context.trace_id, context.span_id)


def carried(record):
    return record.attributes["traceparent"][3:-3]


class Tracing(SubscriptionCase):
    def setUp(self):
        super().setUp()
        self.provider = optional("opentelemetry.sdk.trace").TracerProvider()
        self.exporter = optional("opentelemetry.sdk.trace.export.in_memory_span_exporter").InMemorySpanExporter()
        self.provider.add_span_processor(optional("opentelemetry.sdk.trace.export").SimpleSpanProcessor(self.exporter))
        self.span = self.provider.get_tracer("test").start_as_current_span
        self.traced = self.connect_sync(tracing=self.provider)
        self.addCleanup(self.traced.close)

    def spans(self, operation):
        return [span for span in self.exporter.get_finished_spans() if span.name.split()[0] == operation]

    def test_one_trace_leads_from_the_caller_through_the_append_into_the_handler(self):
        name = self.subscribe()

        async def main():
            async def handle(record):
                with self.span("inner"):
                    await consumer.stop()

            async with self.connect(tracing=self.provider) as client:
                async with client.producer(name) as producer:
                    with self.span("outer"):
                        record_id = await producer.append(b"abc", key="alice")
                    self.assertEqual(len(self.spans("send")), 1)
                async with client.consumer(name) as consumer:
                    await consumer.run_records(handle)
                return record_id

        record_id = run(main())
        [outer], [send], [process], [inner] = map(self.spans, ("outer", "send", "process", "inner"))
        parents = [ids(span.parent) for span in (send, process, inner)]
        self.assertEqual(parents, [ids(span.context) for span in (outer, send, process)])
        self.assertEqual([ids(link.context) for link in process.links], [ids(send.context)])
        host, port = self.client.nodes[0].address.split(":")
        origin = {
            "messaging.destination.subscription.name": name,
            "server.address": host,
            "server.port": int(port),
        }
        for span, operation, kind, own in ((send, "send", "PRODUCER", {}), (process, "process", "CONSUMER", origin)):
            self.assertEqual((span.name, span.kind.name), ("%s %s" % (operation, name), kind))
            expected = {
                "messaging.system": "hstreamdb",
                "messaging.operation.name": operation,
                "messaging.operation.type": operation,
                "messaging.destination.name": name,
                **own,
                "messaging.destination.partition.id": str(record_id.shard_id),
                "messaging.message.id": str(record_id),
                "messaging.message.body.size": 3,
                "messaging.hstreamdb.message.key": "alice",
            }
            self.assertEqual(dict(span.attributes), expected)

    def test_every_append_method_has_one_span_and_a_batch_handler_links_to_it(self):
        name = self.subscribe()
        self.traced.append_many(name, [b"1", b"2"])
        self.traced.append(name, b"3")
        self.assertEqual(len(self.spans("send")), 2)
        with self.traced.producer(name) as producer:
            for method in (producer.append, producer.append_nowait, producer.submit):
                method(b"x")
            for method in (producer.append_many, producer.submit_many):
                method([b"x", b"y"])
            producer._post([b"x", b"y"], tag=1)
        sends = sorted(self.spans("send"), key=lambda span: span.start_time)
        counts = [span.attributes.get("messaging.batch.message_count") for span in sends]
        self.assertEqual(counts, [2, None, None, None, None, 2, 2, 2])
        expected = [ids(span.context) for span, count in zip(sends, counts) for _ in range(count or 1)]
        self.assertEqual([carried(record) for record in self.read(name, 12)], expected)

        with self.traced.consumer(name) as consumer, self.span("outer"):
            consumer.run(lambda batch: consumer.stop(), concurrency=2)
        [process] = self.spans("process")
        self.assertIsNone(process.parent)
        self.assertEqual([ids(link.context) for link in process.links], expected[:1])
        self.assertEqual(process.attributes["messaging.batch.message_count"], 2)

    def test_a_merged_batch_has_the_links_values_and_times_of_all_its_appends(self):
        name, batches = self.subscribe(), []
        for number in range(3):
            self.traced.append(name, {"n": number})
            time.sleep(0.002)
        limits = {"batch_max_records": 3, "batch_max_wait_ms": HANG_SECONDS * 1000}
        with self.traced.consumer(name, codec=dict) as consumer:
            consumer.run(lambda batch: batches.append(batch) or consumer.stop(), **limits)
        [batch], [process], stored = batches, self.spans("process"), self.read(name, 3)
        self.assertEqual(batch.values(), [{"n": number} for number in range(3)])
        self.assertEqual([ids(link.context) for link in process.links], [carried(record) for record in stored])
        times = optional("hstreamdb.arrow").from_batches(batch)["publish_time"].cast("int64").to_pylist()
        self.assertEqual(times, [record.publish_time_ms for record in stored])

    def test_a_valid_context_is_kept_and_an_invalid_one_is_replaced(self):
        name = self.subscribe()
        self.traced.append_many(name, [b"1", b"2"], attributes=[FOREIGN, {**FOREIGN, "traceparent": "x", "a": "b"}])
        [send], (kept, replaced) = self.spans("send"), self.read(name, 2)
        self.assertEqual(kept.attributes, FOREIGN)
        self.assertEqual([ids(link.context) for link in send.links], [carried(kept)])
        self.assertEqual((carried(replaced), sorted(replaced.attributes)), (ids(send.context), ["a", "traceparent"]))

    def test_failures_are_recorded_once_per_attempt(self):
        self.assertRaises(hstreamdb.NotFoundError, self.traced.append, self.unique(), b"1")
        with self.traced.consumer(self.subscribe([b"1"])) as consumer, self.assertLogs("hstreamdb.handler"):
            with self.assertRaises(hstreamdb.ClosedError):
                consumer.run_records(lambda record: 1 / 0, retries=1, retry_base_ms=1, on_error="stop")
        spans = self.spans("send") + self.spans("process")
        self.assertEqual([span.attributes["error.type"] for span in spans], ["not_found"] + ["ZeroDivisionError"] * 2)
        self.assertEqual({span.status.status_code.name for span in spans}, {"ERROR"})
        self.assertEqual([event.name for event in spans[1].events], ["exception"])

    def test_a_process_span_names_the_stream_and_shows_a_rejection(self):
        stream = self.subscribe([b"bad", b"good"], max_deliveries=2)
        self.client.create_subscription(
            stream + "_other", stream, offset="earliest", max_deliveries=2, dead_letter_stream=stream + "_dead"
        )

        def handle(record):
            with self.span("inner"):
                record.reject("it is bad") if record.payload == b"bad" else consumer.stop()

        with self.traced.consumer(stream + "_other") as consumer:
            consumer.run_records(handle)
        bad, good = self.spans("process")
        self.assertEqual((good.name, good.attributes["messaging.destination.name"]), ("process " + stream, stream))
        self.assertEqual((bad.status.description, bad.attributes["error.type"]), ("it is bad", "rejected"))
        self.assertEqual([span.status.is_ok for span in (bad, good, *self.spans("inner"))], [False, True, True, True])

    def test_without_an_sdk_nothing_is_added(self):
        name = self.subscribe()
        with self.connect_sync(tracing=True) as client:
            client.append(name, b"1")
        self.assertEqual(self.read(name, 1)[0].attributes, {})


class Off(SubscriptionCase):
    def test_opentelemetry_is_needed_only_with_the_option(self):
        script = """if True:
            import sys
            sys.modules["opentelemetry"] = None
            import hstreamdb.sync
            with hstreamdb.sync.connect(sys.argv[1], tracing=False) as client, client.consumer(sys.argv[2]) as consumer:
                client.append(sys.argv[2], b"1")
                consumer.run_records(lambda record: print(record.attributes) or consumer.stop())
            hstreamdb.sync.connect(sys.argv[1], tracing=True)
        """
        done = subprocess.run(
            [sys.executable, "-c", script, self.url, self.subscribe()], capture_output=True, timeout=HANG_SECONDS
        )
        self.assertEqual(done.stdout, b"{}\n")
        self.assertIn(b"ImportError: the option tracing needs the package opentelemetry-api", done.stderr)
