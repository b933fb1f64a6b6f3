"""Build hook that adds HSTREAM_SERVER_BINARY and the `hstream` beside it to a wheel for HSTREAMDB_PLATFORM."""

import os
from typing import Any, Dict

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class PlatformHook(BuildHookInterface):
    def initialize(self, version: str, build_data: Dict[str, Any]) -> None:
        build_data["pure_python"] = False
        build_data["tag"] = "py3-none-" + os.environ["HSTREAMDB_PLATFORM"]
        server = os.environ["HSTREAM_SERVER_BINARY"]
        build_data["force_include"][server] = "hstreamdb_server/hstream-server"
        build_data["force_include"][os.path.join(os.path.dirname(server), "hstream")] = "hstreamdb_server/hstream"
        build_data["force_include"][os.path.join(self.root, "../../../LICENSE")] = "hstreamdb_server/LICENSE"
