"""A stub node that returns upstream-style responses for queries, views, schemas and connectors."""

import json

import grpc
from google.protobuf.empty_pb2 import Empty
from google.protobuf.struct_pb2 import Struct
from google.protobuf.timestamp_pb2 import Timestamp
from server import wire, wire_grpc

#: The creation time of every resource, in seconds since 1970.
CREATED = 1_700_000_000


def row(**fields):
    """Builds a row in its protobuf form."""
    made = Struct()
    made.update(fields)
    return made


class PublishedNode(wire_grpc.HStreamApiServicer):
    """Records its requests. `async with` serves it on `port`."""

    def __init__(self):
        self.queries, self.views, self.schemas, self.connectors = {}, {}, {}, {}

    async def __aenter__(self):
        self._server = grpc.aio.server()
        wire_grpc.add_HStreamApiServicer_to_server(self, self._server)
        self.port = self._server.add_insecure_port("127.0.0.1:0")
        await self._server.start()
        return self

    async def __aexit__(self, *_):
        await self._server.stop(None)

    @property
    def _node(self):
        return wire.ServerNode(id=1, host="127.0.0.1", port=self.port)

    async def _find(self, context, known, name, code, message):
        if name not in known:
            body = {"error": code, "message": message, "extra": name}
            await context.abort(grpc.StatusCode.NOT_FOUND, json.dumps(body))
        return known[name]

    async def DescribeCluster(self, request, context):
        status = wire.ServerNodeStatus(node=self._node, state=wire.Running)
        return wire.DescribeClusterResponse(
            protocolVersion="0.1.0", serverNodes=[self._node], serverNodesStatus=[status], clusterUpTime=1
        )

    async def LookupResource(self, request, context):
        return self._node

    async def CreateQuery(self, request, context):
        return self._query(request.queryName, request.sql, "")

    async def CreateQueryWithNamespace(self, request, context):
        return self._query(request.queryName, request.sql, request.namespace)

    def _query(self, name, sql, namespace):
        self.queries[name] = wire.Query(
            id=name,
            status=wire.TASK_RUNNING,
            createdTime=CREATED,
            queryText=sql,
            sources=[namespace + "trips"],
            resultName=namespace + "cities",
            type=wire.CreateViewAs,
            nodeId=1,
        )
        self.views[namespace + "cities"] = wire.View(
            viewId=namespace + "cities",
            status=wire.TASK_RUNNING,
            createdTime=CREATED,
            sql=sql,
            schema=["city", "n"],
            queryName=name,
        )
        return self.queries[name]

    async def ListQueries(self, request, context):
        return wire.ListQueriesResponse(queries=self.queries.values())

    async def GetQuery(self, request, context):
        return await self._find(context, self.queries, request.id, 400, "QueryNotFound")

    async def _set(self, context, id, status):
        (await self._find(context, self.queries, id, 400, "QueryNotFound")).status = status
        return Empty()

    async def TerminateQuery(self, request, context):
        return await self._set(context, request.queryId, wire.TASK_TERMINATED)

    async def PauseQuery(self, request, context):
        return await self._set(context, request.id, wire.TASK_PAUSED)

    async def ResumeQuery(self, request, context):
        return await self._set(context, request.id, wire.TASK_RUNNING)

    async def DeleteQuery(self, request, context):
        self.queries.pop(request.id)
        return Empty()

    async def ExecuteQuery(self, request, context):
        return wire.CommandQueryResponse(result_set=[row(explain="plan of " + request.stmt_text)])

    async def ParseSql(self, request, context):
        return wire.ParseSqlResponse(evqSql=wire.ExecuteViewQuerySql(view=request.sql.split()[-1]))

    async def ListViews(self, request, context):
        return wire.ListViewsResponse(views=self.views.values())

    async def GetView(self, request, context):
        return await self._find(context, self.views, request.viewId, 400, "ViewNotFound")

    async def DeleteView(self, request, context):
        if not request.ignoreNonExist:
            await self._find(context, self.views, request.viewId, 400, "ViewNotFound")
        self.views.pop(request.viewId, None)
        return Empty()

    async def ExecuteViewQuery(self, request, context):
        # SQL integers are sent as strings, because protobuf Struct numbers are floats.
        return wire.ExecuteViewQueryResponse(results=[row(city="Ulm", n={"$numberLong": "9007199254740993"})])

    async def RegisterSchema(self, request, context):
        self.schemas[request.owner] = request
        return Empty()

    async def GetSchema(self, request, context):
        return await self._find(context, self.schemas, request.owner, 0, "ObjectNotFound")

    async def UnregisterSchema(self, request, context):
        self.schemas.pop(request.owner)
        return Empty()

    async def CreateConnector(self, request, context):
        self.connectors[request.name] = wire.Connector(
            name=request.name,
            type=request.type,
            target=request.target,
            creationTime=Timestamp(seconds=CREATED, nanos=5_000_000),
            status="RUNNING",
            config=request.config,
            offsets=[row(position=7)],
            taskId="task-1",
            node="node-1",
            dockerStatus="running",
            image="connector/source-mysql:latest",
        )
        return self.connectors[request.name]

    async def ListConnectors(self, request, context):
        return wire.ListConnectorsResponse(connectors=self.connectors.values())

    async def GetConnector(self, request, context):
        return await self._find(context, self.connectors, request.name, 600, "ConnectorNotFound")

    async def GetConnectorSpec(self, request, context):
        return wire.GetConnectorSpecResponse(spec=json.dumps({"type": request.type, "target": request.target}))

    async def GetConnectorLogs(self, request, context):
        return wire.GetConnectorLogsResponse(logs="%s %d %d" % (request.name, request.begin, request.count))

    async def PauseConnector(self, request, context):
        (await self._find(context, self.connectors, request.name, 600, "ConnectorNotFound")).status = "STOPPED"
        return Empty()

    async def ResumeConnector(self, request, context):
        (await self._find(context, self.connectors, request.name, 600, "ConnectorNotFound")).status = "RUNNING"
        return Empty()

    async def DeleteConnector(self, request, context):
        self.connectors.pop(request.name)
        return Empty()
