"""Tests the servers that `hstreamdb.testing` starts."""

import os
import re
import signal
import subprocess
import sys
import unittest

import hstreamdb.sync
from hstreamdb.testing import Server, ServerError
from server_process import LONG_TIMEOUTS, ROOT
from timing import HANG_SECONDS, wait_until


def runs(pid):
    """Returns whether a process exists and is not a zombie."""
    try:
        with open("/proc/%d/stat" % pid, encoding="utf-8") as stat:
            return stat.read().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


class Testing(unittest.TestCase):
    def test_server_keeps_port_and_data_across_kill_pause_and_restart(self):
        with Server(args=["--max-record-size", "4096", "--postgres-port", "0"]) as server:
            url, pid, postgres_url = server.url, server.pid, server.postgres_url
            self.assertRegex(postgres_url, "^postgresql://")
            with hstreamdb.sync.connect(url, **LONG_TIMEOUTS) as client:
                client.create_stream("kept")
                with client.producer("kept") as producer:
                    producer.append(b"acknowledged")
                server.kill()
                with self.assertRaisesRegex(ServerError, "restart it first"):
                    server.pause()
                server.restart()
                self.assertEqual((server.url, server.postgres_url), (url, postgres_url))
                self.assertNotEqual(server.pid, pid)
                with client.single_shard_reader("kept", until="latest") as reader:
                    self.assertEqual([payload for batch in reader for payload in batch.payloads], [b"acknowledged"])
                server.pause()
                with self.assertRaises(hstreamdb.HStreamError):
                    hstreamdb.sync.connect(url, connect_timeout_ms=200)
                server.resume()
                self.assertEqual(client.get_stream("kept").name, "kept")
            self.assertIn("Cluster is ready!", server.log)
        server.stop()
        self.assertFalse(os.path.exists(server.data_dir))
        with self.assertRaisesRegex(ServerError, "it was stopped"):
            server.kill()

    def test_start_failure_reports_its_cause(self):
        with self.assertRaisesRegex(ServerError, "unexpected argument '--bogus'"):
            Server(args=["--bogus"])
        with self.assertRaisesRegex(ServerError, "ended before it served(.|\n)*/dev/null"):
            Server(data_dir="/dev/null")
        with self.assertRaisesRegex(ServerError, "cannot start /nowhere"):
            Server(binary="/nowhere")
        with Server() as server, self.assertRaisesRegex(ServerError, "port %d" % server.port):
            Server(port=server.port)

    def test_killed_test_leaves_no_server_or_data_directory(self):
        # The hardest case: a paused server cannot react, and the forked process keeps all pipes open.
        program = """
            import os, time
            from hstreamdb.testing import Server
            server = Server()
            forked = os.fork()
            if forked:
                server.pause()
                print(server.pid, forked, server.data_dir, flush=True)
            time.sleep(600)
        """
        program = "\n".join(line[12:] for line in program.splitlines())
        test = subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE)
        with test.stdout:
            pid, forked, data_dir = test.stdout.readline().decode().split()
            test.kill()
            test.wait()
            try:
                wait_until(lambda: not runs(int(pid)) and not os.path.exists(os.path.dirname(data_dir)))
            finally:
                os.kill(int(forked), signal.SIGKILL)

    def test_server_ignores_inherited_hstream_variables(self):
        before = dict(os.environ)
        os.environ.update(HSTREAM_SERVER_ID="none", HSTREAM_DATA_DIR="/dev/null")
        try:
            with Server() as server:
                self.assertNotEqual(server.data_dir, "/dev/null")
        finally:
            os.environ.clear()
            os.environ.update(before)

    def test_the_program_of_the_documentation_runs(self):
        page = os.path.join(ROOT, "docs", "reference", "clients", "testing.md")
        if not os.path.exists(page):
            self.skipTest("not in a checkout")
        with open(page, encoding="utf-8") as file:
            (program,) = re.findall(r"^```python\n(.*?)^```", file.read(), re.M | re.S)
        done = subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, timeout=HANG_SECONDS, check=True)
        self.assertEqual(done.stdout, b"['orders']\n")
