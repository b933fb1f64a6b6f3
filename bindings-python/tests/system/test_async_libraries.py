"""Passes the asyncio methods to libraries that treat coroutine functions specially."""

from typing import Any

import anyio
import fastapi
import httpx
import tenacity
from server_process import run
from test_coroutine_functions import ProducerCase, needs_tasks
from timing import LONG_MS


class Libraries(ProducerCase):
    def test_background_tasks_of_fastapi(self) -> None:
        async def program(producer: Any) -> None:
            app = fastapi.FastAPI()

            @app.post("/{event}", status_code=202)
            def accept(event: str, tasks: fastapi.BackgroundTasks) -> None:
                tasks.add_task(producer.append, event)

            async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://test") as http:
                for event in "abc":
                    await http.post("/" + event)

        self.assertEqual(self.stored_by(program), [b"a", b"b", b"c"])

    def test_retries_of_tenacity(self) -> None:
        async def main() -> Any:
            async with self.connect() as client:
                return await retry(client.get_stream)(name)

        name = self.unique()
        retry = tenacity.retry(stop=tenacity.stop_after_attempt(2), after=lambda _: self.client.create_stream(name))
        self.assertEqual(run(main()).name, name)

    @needs_tasks
    def test_task_groups_of_anyio(self) -> None:
        async def program(producer: Any) -> None:
            async with anyio.create_task_group() as group:
                group.start_soon(producer.append, b"1")
                group.start_soon(producer.append, b"2")
                group.start_soon(producer.flush)
            async with anyio.create_task_group() as group:
                group.start_soon(producer.append, b"withdrawn")
                group.cancel_scope.cancel()

        stored = self.stored_by(program, batch_max_age_ms=LONG_MS, delivery_timeout_ms=2 * LONG_MS)
        self.assertEqual(stored, [b"1", b"2"])

    def test_a_cancel_scope_of_anyio_waits_for_the_handlers(self) -> None:
        name, events = self.unique(), []
        self.client.create_queue(name)
        self.client.append(name, b"job")

        async def main() -> None:
            async def handle(record: Any) -> None:
                scope.cancel()
                try:
                    await anyio.sleep_forever()
                finally:
                    await client.echo("cleanup")
                    events.append("handler")

            async with self.connect() as client, client.consumer(name) as consumer:
                with anyio.CancelScope() as scope:
                    await consumer.run_records(handle)
                events.append("run")

        run(main())
        self.assertEqual(events, ["handler", "run"])
