"""Hooks that adjust the requests of schemathesis for dev/openapi.sh."""

import schemathesis


@schemathesis.hook
def before_call(context, case, kwargs):
    # Nothing is appended during the test, so a fetch would only wait for its timeout.
    wait = case.body.get("wait_ms") if isinstance(case.body, dict) else None
    if isinstance(wait, (int, float)) and 10 < wait <= 60_000:
        case.body["wait_ms"] = 10


@schemathesis.hook
def before_load_schema(context, raw_schema):
    # The document describes valid names in prose, because several languages reject Unicode letter classes in patterns.
    nodes = [raw_schema]
    while nodes:
        node = nodes.pop()
        if isinstance(node, dict):
            # The name of a queue is shorter, to leave room for that of its dead-letter stream.
            if (node.get("minLength"), node.get("maxLength")) in ((1, 255), (1, 242)):
                node["pattern"] = "^[A-Za-z][A-Za-z0-9_-]*$"
            nodes.extend(node.values())
        elif isinstance(node, list):
            nodes.extend(node)
