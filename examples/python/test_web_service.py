"""Tests the web service against a real server: `python -m unittest test_web_service`. Needs httpx and uvicorn."""

import asyncio
import os
import socket
import subprocess
import sys
import threading
import time
import unittest
from typing import Callable, List
from unittest import mock

import hstreamdb.sync
import hstreamdb.testing
import httpx
import web_service
from fastapi.testclient import TestClient
from web_service import EMAILS, Email


class WebService(unittest.TestCase):
    def setUp(self) -> None:
        server = hstreamdb.testing.Server()
        self.addCleanup(server.stop)
        self.client = hstreamdb.sync.connect(server.url)
        self.addCleanup(self.client.close)
        environment = mock.patch.dict(os.environ, HSTREAM_URL=server.url)
        environment.start()
        self.addCleanup(environment.stop)

    def wait_until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 120
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def unacknowledged(self) -> List[str]:
        """Returns the texts that the subscription still delivers."""
        self.client.append(EMAILS, {"to": "", "text": "end"})
        texts: List[str] = []
        with self.client.consumer(EMAILS, codec=Email, prefetch_batches=100) as consumer:
            while "end" not in texts:
                batch = consumer.next_batch(timeout=120)
                assert batch is not None
                texts += [email.text for email in batch.values()]
                batch.ack()
        return texts[:-1]

    def test_the_shutdown_waits_for_a_running_handler_and_acknowledges_its_record(self) -> None:
        started, sent = threading.Event(), []

        async def send(record: hstreamdb.ReceivedRecord[Email]) -> None:
            started.set()
            await asyncio.sleep(0.5)
            sent.append(record.value())

        with mock.patch("web_service.send", send), TestClient(web_service.app) as web:
            self.assertEqual(web.post("/emails", json={"to": "alice", "text": "hello"}).status_code, 202)
            self.assertTrue(started.wait(120))
        self.assertEqual((sent, self.unacknowledged()), ([Email("alice", "hello")], []))

    def test_a_failed_consumer_is_logged_and_fails_the_health_check(self) -> None:
        with self.assertLogs(level="ERROR") as logged, TestClient(web_service.app) as web:
            self.assertEqual(web.get("/health").status_code, 200)
            self.client.delete_subscription(EMAILS, force=True)
            self.wait_until(lambda: web.get("/health").status_code == 503)
        self.assertIn("the consumer has failed", logged.output[-1])

    def test_two_workers_start_together_and_lose_or_repeat_nothing_at_sigterm(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            url = "http://127.0.0.1:%d/emails" % listener.getsockname()[1]
            service = subprocess.Popen(
                [sys.executable, "-m", "uvicorn", "web_service:app", "--workers=2", "--fd=%d" % listener.fileno()]
                + ["--no-access-log", "--timeout-worker-healthcheck=60"],
                cwd=os.path.dirname(os.path.abspath(__file__)),
                pass_fds=[listener.fileno()],
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
            )
        self.addCleanup(service.wait)
        self.addCleanup(service.terminate)
        self.wait_until(lambda: self.client.subscription_exists(EMAILS))
        self.wait_until(lambda: len(self.client.list_consumers(EMAILS)) == 2)
        texts = ["%03d" % number for number in range(400)]
        with httpx.Client(timeout=120, trust_env=False) as web:
            web.post(url, json={"to": "alice", "text": texts[0]}).raise_for_status()
        self.client.append_many(EMAILS, [{"to": "bob", "text": text} for text in texts[1:]])
        assert service.stdout is not None
        first = os.read(service.stdout.fileno(), 1).decode()
        service.terminate()
        output, log = service.communicate(timeout=120)

        self.assertEqual((service.returncode, log.count("Application shutdown complete")), (0, 2), log)
        self.assertNotIn("Traceback", log)
        sent = (first + output).split("'")[1::2]
        self.assertEqual(sorted(sent + self.unacknowledged()), texts)
