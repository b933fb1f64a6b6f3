"""Tests Django's `async_to_sync`. The guide to Django and Celery tests `gunicorn --preload` and Celery's workers."""

from asgiref.sync import async_to_sync
from server_process import connect, run
from subscription_case import SubscriptionCase


class AsyncToSync(SubscriptionCase):
    def test_it_runs_a_method_that_otherwise_needs_a_loop(self) -> None:
        name, client = self.subscribe(), run(connect(self.url))
        self.addCleanup(async_to_sync(client.close))
        producer = async_to_sync(client.producer(name).open)()
        self.assertRaisesRegex(RuntimeError, "no running event loop", producer.append, b"0")
        self.assertEqual(async_to_sync(producer.append)(b"1", key="a"), self.read(name, 1)[0].id)
