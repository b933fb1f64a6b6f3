"""Tests polled readers that move to another node between reads, using the upstream API of our package."""

import json
import unittest

import grpc
import hstreamdb
from google.protobuf.empty_pb2 import Empty
from published_node import PublishedNode
from server import wire

SHARD = 7


class Place:
    """The reader's location, shared by both nodes."""

    def __init__(self):
        self.owner = None
        self.next = None


class ReaderNode(PublishedNode):
    """A stub node that serves the reader only while it owns it."""

    def __init__(self, place):
        super().__init__()
        self.place = place

    async def _here(self, context):
        # The reader moves on access, so the client's lookup result is stale.
        if self.place.next is not None:
            self.place.owner, self.place.next = self.place.next, None
        if self.place.owner is not self:
            body = {"error": 800, "message": "WrongServer", "extra": None}
            await context.abort(grpc.StatusCode.FAILED_PRECONDITION, json.dumps(body))

    async def CreateShardReader(self, request, context):
        return wire.CreateShardReaderResponse(readerId=request.readerId, shardId=request.shardId)

    async def LookupShardReader(self, request, context):
        return wire.LookupShardReaderResponse(readerId=request.readerId, serverNode=self.place.owner._node)

    async def ReadShard(self, request, context):
        await self._here(context)
        records = wire.BatchHStreamRecords(
            records=[
                wire.HStreamRecord(header=wire.HStreamRecordHeader(flag=wire.HStreamRecordHeader.RAW), payload=b"x")
            ]
        )
        batch = wire.BatchedRecord(batchSize=1, payload=records.SerializeToString())
        id = wire.RecordId(shardId=SHARD, batchId=1, batchIndex=0)
        return wire.ReadShardResponse(receivedRecords=[wire.ReceivedRecord(recordIds=[id], record=batch)])

    async def DeleteShardReader(self, request, context):
        await self._here(context)
        return Empty()


class Moving(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.place = Place()
        self.nodes = [ReaderNode(self.place), ReaderNode(self.place)]
        for node in self.nodes:
            await node.__aenter__()
            self.addAsyncCleanup(node.__aexit__)
        self.place.owner = self.nodes[0]
        self.client = await hstreamdb.insecure_client(port=self.nodes[0].port)
        self.addAsyncCleanup(self.client.close)
        self.start = hstreamdb.ShardOffset(specialOffset=hstreamdb.SpecialOffset.EARLIEST)

    async def test_a_reader_is_looked_up_again(self):
        await self.client.create_reader("s", "r", self.start, 0, shard_id=SHARD)
        for node in (self.nodes[1], self.nodes[0]):
            self.place.next = node
            self.assertEqual([record.payload for record in await self.client.read_reader("r", 1)], [b"x"])
        self.place.next = self.nodes[1]
        await self.client.delete_reader("r")

    async def test_with_reader_is_looked_up_again(self):
        async with self.client.with_reader("s", "r", self.start, 0, shard_id=SHARD) as reader:
            self.place.next = self.nodes[1]
            self.assertEqual([record.payload for record in await reader.read(1)], [b"x"])
            self.place.next = self.nodes[0]


if __name__ == "__main__":
    unittest.main()
