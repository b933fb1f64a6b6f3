"""Calls every RPC of `Extensions` as a program in another language would: with generated stubs and no code of ours."""

from __future__ import annotations

import json
import os
import queue
import re
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any, Callable

import grpc
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.struct_pb2 import Struct
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from hstream.extension import (
    annotated_pb2,
    append_pb2,
    connector_pb2,
    execute_pb2,
    push_query_pb2,
    read_pb2,
    select_pb2,
)
from hstream.extension import service_pb2 as service
from hstream.extension.service_pb2_grpc import ExtensionsStub
from hstream.management import connector_pb2 as health
from hstream.management import findings_pb2 as findings
from hstream.management import job_pb2 as jobs
from hstream.management import queue_pb2 as queues
from hstream.management import stream_pb2 as streams
from hstream.management import subscription_pb2 as subscriptions
from hstream.server import offset_pb2, reader_pb2, record_pb2, stream_pb2, subscription_pb2
from hstream.server.api_pb2_grpc import HStreamApiStub

BINARY = os.environ.get("HSTREAM_SERVER_BINARY", str(Path(__file__).parents[2] / "target/debug/hstream-server"))
TIMEOUT_SECONDS = 60
TOKEN = "secret"


class Details(grpc.ClientCallDetails):
    def __init__(self, method: str) -> None:
        self.method, self.timeout, self.metadata = method, TIMEOUT_SECONDS, [("authorization", f"Basic {TOKEN}")]


class Caller(grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor, grpc.StreamStreamClientInterceptor):
    """Adds the token and a deadline to each call, and records its path."""

    paths: set[str] = set()  # noqa: RUF012

    def intercept_unary_unary(self, call: Callable[..., Any], details: Any, request: Any) -> Any:
        self.paths.add(details.method)
        return call(Details(details.method), request)

    intercept_unary_stream = intercept_stream_stream = intercept_unary_unary


def batch(**fields: Any) -> bytes:
    row = Struct()
    row.update(fields)
    record = record_pb2.HStreamRecord(header=record_pb2.HStreamRecordHeader(), payload=row.SerializeToString())
    payload = record_pb2.BatchHStreamRecords(records=[record]).SerializeToString()
    return record_pb2.BatchedRecord(batchSize=1, payload=payload).SerializeToString()


def integer(row: bytes) -> int:
    """Returns the field `n` of a result row, which has a type label."""
    return int(Struct.FromString(row)["n"]["$numberLong"])


class Stubs(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        log, tokens = Path(folder.name, "log"), Path(folder.name, "tokens")
        tokens.write_text(TOKEN)
        flags = ["--port", "0", "--http-port", "none", "--data-dir", f"{folder.name}/data", "--token-path", tokens]
        with log.open("w") as output:
            server = subprocess.Popen([BINARY, *map(str, flags)], stdout=output, stderr=subprocess.STDOUT)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while "Cluster is ready" not in log.read_text():
            self.assertTrue(server.poll() is None and time.monotonic() < deadline, log.read_text())
            time.sleep(0.01)
        self.anonymous = grpc.insecure_channel("127.0.0.1:" + re.findall(r"started on port (\d+)", log.read_text())[0])
        self.addCleanup(self.anonymous.close)
        self.channel = grpc.intercept_channel(self.anonymous, Caller())
        self.api, self.stub = HStreamApiStub(self.channel), ExtensionsStub(self.channel)
        for name in ("s", "dead"):
            self.api.CreateStream(stream_pb2.Stream(streamName=name, replicationFactor=1, shardCount=1))
        self.shard = self.api.ListShards(stream_pb2.ListShardsRequest(streamName="s")).shards[0].shardId
        self.batch_ids = [self.append(n) for n in (1, 2, 3)]

    def append(self, n: int) -> int:
        stamp = {"producer_id": bytes([n]) * 16}
        batches = [append_pb2.ShardBatch(shard_id=self.shard, records=batch(n=n), **stamp)]
        (response,) = self.stub.AppendBatches(append_pb2.AppendBatchesRequest(batches=batches))
        (outcome,) = response.outcomes
        self.assertEqual((outcome.code, outcome.records), (0, 1), outcome.message)
        return outcome.batch_id

    def assert_refused(self, call: Callable[[Any], Any], request: Any, code: grpc.StatusCode, text: str) -> None:
        with self.assertRaises(grpc.RpcError) as refused:
            call(request)
        self.assertEqual(refused.exception.code(), code, refused.exception.details())
        self.assertIn(text, json.dumps(json.loads(refused.exception.details())))

    def test_named_producer_and_shard_read(self) -> None:
        request = append_pb2.OpenProducerRequest(stream_name="s", producer_name="job", instance=1)
        self.assertEqual([shard.shard_id for shard in self.stub.OpenProducer(request).shards], [self.shard])
        ends = {"from": offset_pb2.EARLIEST, "until": offset_pb2.LATEST}
        offsets = {name: offset_pb2.ShardOffset(specialOffset=offset) for name, offset in ends.items()}
        reads = [reader_pb2.ReadShardStreamRequest(shardId=self.shard, **offsets)]
        responses = self.stub.ReadShards(read_pb2.ReadShardsRequest(reads=reads))
        read = [one.recordIds[0].batchId for response in responses for one in response.receivedRecords]
        self.assertEqual(read, self.batch_ids)

    def test_execute_returns_an_outcome(self) -> None:
        self.stub.Execute(execute_pb2.ExecuteRequest(sql="CREATE TABLE t (n INT PRIMARY KEY)"))
        request = execute_pb2.ExecuteRequest(sql="INSERT INTO t VALUES (1), ($1)", parameters="[9]")
        self.assertEqual(self.stub.Execute(request).row_count, 2)
        deleted = self.stub.Execute(execute_pb2.ExecuteRequest(sql="DELETE FROM t WHERE n > 1 RETURNING n"))
        self.assertEqual((list(deleted.columns), [integer(row) for row in deleted.rows]), (["n"], [9]))

    def test_execute_with_parameters(self) -> None:
        request = select_pb2.ExecuteWithParametersRequest(sql="INSERT INTO s (n) VALUES ($1)", parameters="[9]")
        self.assertEqual([list(row) for row in self.stub.ExecuteWithParameters(request).result_set], [["record_id"]])
        pages = self.stub.Select(iter([select_pb2.SelectRequest(sql="SELECT n FROM s WHERE n > 3", credit=1000)]))
        self.assertEqual([integer(row) for page in pages for row in page.rows], [9])

    def test_select_and_push_query(self) -> None:
        pages = self.stub.Select(iter([select_pb2.SelectRequest(sql="SELECT n FROM s WHERE n > 1", credit=1000)]))
        self.assertEqual([integer(row) for page in pages for row in page.rows], [2, 3])
        requests: queue.Queue[Any] = queue.Queue()
        requests.put(push_query_pb2.PushQueryRequest(resume_token=b"7" * 16, select="SELECT n FROM s"))
        responses = self.stub.PushQuery(iter(requests.get, None))
        self.addCleanup(requests.put, None)
        self.assertEqual(list(next(responses).columns), ["n"])
        self.append(4)
        received = next(response.received_records[0] for response in responses if response.received_records)
        (record,) = record_pb2.BatchHStreamRecords.FromString(received.record.payload).records
        self.assertEqual(integer(record.payload), 4)
        requests.put(push_query_pb2.PushQueryRequest(close=True))
        list(responses)

    def test_connector_calls_reach_their_handlers(self) -> None:
        missing = grpc.StatusCode.NOT_FOUND
        for call, request in [
            (self.stub.TestConnector, connector_pb2.InspectConnectorRequest(name="lake")),
            (self.stub.ListSourceStreams, connector_pb2.InspectConnectorRequest(name="lake")),
            (self.stub.GetConnectorHealth, health.GetConnectorHealthRequest(name="lake")),
            (self.stub.RunConnector, connector_pb2.RunConnectorRequest(name="lake")),
            (self.stub.ResetConnectorStream, connector_pb2.ResetConnectorStreamRequest(name="lake", stream="a")),
        ]:
            self.assert_refused(call, request, missing, "lake")

    def test_subscription_calls(self) -> None:
        self.api.CreateSubscription(
            subscription_pb2.Subscription(
                subscriptionId="sub", streamName="s", ackTimeoutSeconds=60, maxUnackedRecords=100
            )
        )
        sub, stub = {"subscription_id": "sub"}, self.stub
        second = record_pb2.RecordId(shardId=self.shard, batchId=self.batch_ids[1])
        for to, records in [
            ({"special_offset": offset_pb2.LATEST}, 0),
            ({"time_ms": 1_700_000_000_000}, 3),
            ({"record_id": second}, 2),
        ]:
            sought = stub.SeekSubscription(subscriptions.SeekSubscriptionRequest(**sub, **to))
            lag = stub.GetSubscriptionLag(subscriptions.GetSubscriptionLagRequest(**sub))
            self.assertEqual((lag.records, lag.HasField("oldest_ms")), (records, records > 0))
        self.assertEqual((list(sought.next), lag.shards[0].tail_batch_id), ([second], self.batch_ids[2]))
        for to, text in [({}, "position is missing"), ({"time_ms": 1_700_000_000}, "looks like seconds")]:
            request = subscriptions.SeekSubscriptionRequest(**sub, **to)
            self.assert_refused(stub.SeekSubscription, request, grpc.StatusCode.INVALID_ARGUMENT, text)

        limit = {"max_deliveries": 3, "dead_letter_stream": "dead"}
        backoff = {"backoff_base_ms": 5, "backoff_max_ms": 50}
        redelivery = subscriptions.RedeliveryPolicy(**limit)
        queue = subscriptions.QueueSettings(**backoff, order=subscriptions.ORDER_KEY)
        policy = subscriptions.SubscriptionPolicy(**sub, redelivery=redelivery, queue=queue)
        request = subscriptions.AlterSubscriptionRequest(**sub, **limit, **backoff, ack_timeout_secs=5)
        settings = subscriptions.SubscriptionSettings(ack_timeout_secs=5, max_unacked_records=100, policy=policy)
        self.assertEqual(stub.AlterSubscription(request), settings)
        request = subscriptions.AlterSubscriptionRequest(**sub, dead_letter_stream="")
        self.assert_refused(stub.AlterSubscription, request, grpc.StatusCode.INVALID_ARGUMENT, "max_deliveries")
        status = stub.GetSubscriptionStatus(subscriptions.GetSubscriptionStatusRequest(**sub))
        self.assertEqual((list(status.reasons), status.waiting_records), (["no_consumers"], 2))
        self.assertEqual(stub.GetSubscriptionPolicy(subscriptions.GetSubscriptionPolicyRequest(**sub)), policy)
        for prefix, expected in [("", [policy]), ("su", [policy]), ("x", [])]:
            listed = stub.ListSubscriptionPolicies(subscriptions.ListSubscriptionPoliciesRequest(prefix=prefix))
            self.assertEqual(list(listed.policies), expected)
        redriven = stub.RedriveSubscription(subscriptions.RedriveSubscriptionRequest(**sub))
        self.assertEqual((redriven.records, redriven.is_complete), (0, True))

    def test_stream_calls(self) -> None:
        limits = {"backlog_duration_secs": 3600, "retention_bytes": 1 << 30, "idempotency_window_secs": 600}
        altered = self.stub.AlterStream(streams.AlterStreamRequest(stream_name="s", **limits))
        self.assertEqual(altered, streams.StreamRetention(**limits))
        storage = self.stub.GetStreamStorage(streams.GetStreamStorageRequest(stream_name="s"))
        self.assertEqual((storage.records, storage.retention_bytes), (3, 1 << 30))
        self.stub.CreateLimitedStream(
            streams.CreateLimitedStreamRequest(stream_name="limited", shard_count=1, **limits)
        )
        limited = {"stream_name": "limited"}
        self.assertEqual(
            self.stub.GetStreamStorage(streams.GetStreamStorageRequest(**limited)).retention_bytes, 1 << 30
        )
        self.assertEqual(list(self.stub.ListProducerNames(streams.ListProducerNamesRequest(**limited)).names), [])
        request = streams.DeleteProducerNameRequest(**limited, producer_name="job")
        self.assert_refused(self.stub.DeleteProducerName, request, grpc.StatusCode.NOT_FOUND, "job")
        # A data directory keeps one replica of each stream.
        self.assertEqual(list(self.stub.RaiseReplicas(streams.RaiseReplicasRequest()).streams), [])
        self.assertEqual(list(self.stub.LowerReplicas(streams.LowerReplicasRequest(stream_name="s")).streams), [])
        self.assertEqual(list(self.stub.CheckStreams(streams.CheckStreamsRequest()).notices), [])
        self.assertEqual(list(self.stub.CheckConnectors(health.CheckConnectorsRequest()).connectors), [])
        self.assertEqual(list(self.stub.CheckRetention(streams.CheckRetentionRequest()).holds), [])
        listed = self.stub.ListFindings(findings.ListFindingsRequest()).findings
        self.assertEqual([one for one in listed if one.severity == "critical"], [])
        self.assertEqual(self.stub.GetStorageUsage(findings.GetStorageUsageRequest(name="s")).owners[0].kind, "stream")
        self.stub.StartScrub(findings.StartScrubRequest())
        scrub = self.stub.GetScrubStatus(findings.GetScrubStatusRequest())
        self.assertTrue(scrub.HasField("running") or scrub.HasField("last"))
        self.assertEqual(list(self.stub.GetDueTimes(streams.GetDueTimesRequest(shard_id=self.shard)).batches), [])

    def test_a_repeated_idempotency_key_names_its_original(self) -> None:
        records = batch(n=4) + annotated_pb2.BatchAnnotations(key_digests=b"k" * 16).SerializeToString()
        keyed = annotated_pb2.AnnotatedBatch(batch=append_pb2.ShardBatch(shard_id=self.shard, records=records))
        request = annotated_pb2.AppendAnnotatedRequest(batches=[keyed])
        first, second = (next(self.stub.AppendAnnotated(request)).outcomes[0] for _ in range(2))
        self.assertEqual((first.outcome.code, first.outcome.records), (0, 1), first.outcome.message)
        self.assertEqual(list(second.duplicates), [annotated_pb2.DuplicateRecord(batch_id=first.outcome.batch_id)])

    def test_queues(self) -> None:
        created = self.stub.CreateQueue(queues.CreateQueueRequest(name="jobs", order_by_key=True))
        self.assertEqual((created.dead_letter_stream, created.order_by_key), ("jobs-dead-letters", True))
        self.assertEqual(self.stub.ListJobs(jobs.ListJobsRequest(subscription_id="jobs")), jobs.ListJobsResponse())
        invalid = grpc.StatusCode.INVALID_ARGUMENT
        self.assert_refused(self.stub.GetJob, jobs.GetJobRequest(subscription_id="jobs"), invalid, "missing")
        self.assert_refused(self.stub.CancelJob, jobs.CancelJobRequest(subscription_id="jobs"), invalid, "missing")
        self.assert_refused(self.stub.RetryJob, jobs.RetryJobRequest(subscription_id="jobs"), invalid, "missing")
        self.stub.DeleteQueue(queues.DeleteQueueRequest(name="jobs"))

    def test_reflection_needs_a_token_and_describes_the_services(self) -> None:
        with self.assertRaises(grpc.RpcError) as refused:
            ProtoReflectionDescriptorDatabase(self.anonymous).get_services()
        self.assertEqual(refused.exception.code(), grpc.StatusCode.UNAUTHENTICATED)
        database = ProtoReflectionDescriptorDatabase(self.channel)
        names = {name for name in database.get_services() if not name.startswith("grpc.reflection.")}
        self.assertEqual(names, {"hstream.server.HStreamApi", "hstream.extension.Extensions", "grpc.health.v1.Health"})
        pool = descriptor_pool.DescriptorPool(database)
        self.assertIn("Append", pool.FindServiceByName("hstream.server.HStreamApi").methods_by_name)
        method = pool.FindServiceByName("hstream.extension.Extensions").methods_by_name["GetStreamStorage"]
        request, response = map(message_factory.GetMessageClass, (method.input_type, method.output_type))
        path = f"/{method.containing_service.full_name}/{method.name}"
        call = self.channel.unary_unary(path, request.SerializeToString, response.FromString)
        self.assertEqual(call(request(stream_name="s")).records, 3)


def main() -> int:
    result = unittest.main(exit=False).result
    declared = service.DESCRIPTOR.services_by_name["Extensions"]
    uncalled = {f"/{declared.full_name}/{name}" for name in declared.methods_by_name} - Caller.paths
    if uncalled:
        print(f"no test calls {sorted(uncalled)}")
    failed = len(result.failures) + len(result.errors)
    print(f"protocol: {max(result.testsRun - failed, 0)} passed, {failed + bool(uncalled)} failed")
    return int(failed > 0 or bool(uncalled))


if __name__ == "__main__":
    sys.exit(main())
