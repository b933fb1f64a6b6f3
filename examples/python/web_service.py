"""A FastAPI service that accepts emails and sends them in the background: `uvicorn web_service:app --workers 4`."""

import asyncio
import logging
import os
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, AsyncIterator, Dict

import hstreamdb
from fastapi import FastAPI, HTTPException, Request

EMAILS = "web_emails"


@dataclass
class Email:
    to: str
    text: str


async def send(record: hstreamdb.ReceivedRecord[Email]) -> None:
    await asyncio.sleep(0.2)  # Replace this with the call to your mail server.
    print("sent %r to %s" % (record.value().text, record.value().to), flush=True)


async def consume(consumer: hstreamdb.Consumer[Email]) -> None:
    try:
        await consumer.run_records(send, concurrency=8)
    except Exception:
        logging.exception("the consumer has failed")


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[Dict[str, Any]]:
    url = os.environ.get("HSTREAM_URL", "hstream://127.0.0.1:6570")
    async with hstreamdb.connect(url) as client:
        await client.create_queue(EMAILS)  # Every worker process runs this code.
        async with client.producer(EMAILS, codec=Email) as producer:
            async with client.consumer(EMAILS, codec=Email) as consumer:
                consuming = asyncio.create_task(consume(consumer))
                yield {"emails": producer, "consuming": consuming}
                # Running handlers finish and are acknowledged. The other records go to the remaining workers.
                await consumer.stop(timeout=timedelta(seconds=20))
                await consuming


app = FastAPI(lifespan=lifespan)


@app.post("/emails", status_code=202)
async def accept(email: Email, request: Request) -> str:
    return str(await request.state.emails.append(email, key=email.to))


@app.get("/health")
async def health(request: Request) -> str:
    if request.state.consuming.done():
        raise HTTPException(503, "the consumer has ended")
    return "ok"
