"""Compares the codecs of pydantic models that have constraints with pydantic's JSON. Usage: constraints.py URL RECORDS

It prints the client's CPU time to append and consume one record, and the median of its ratio within each round.
"""

import sys
from datetime import datetime, timezone
from decimal import Decimal
from statistics import median
from typing import Any, Dict, List, Union

import hstreamdb.sync
from orders import orders
from pydantic import BaseModel, Field, field_validator
from structured import append, new_stream, read

ROUNDS = 9


class Constraints(BaseModel):
    id: int = Field(ge=0)
    user: str = Field(min_length=1, max_length=64)
    item: str = Field(pattern=r"^item-\d+$")
    price: float = Field(gt=0)
    quantity: int = Field(gt=0, le=100)
    paid: bool


class DecimalAndTime(Constraints):
    fee: Decimal = Field(Decimal("1.50"), ge=0)
    at: datetime = datetime(2026, 1, 31, 13, tzinfo=timezone.utc)


class Validator(Constraints):
    @field_validator("user")
    @classmethod
    def in_lower_case(cls, user: str) -> str:
        return user.lower()


class Card(BaseModel):
    number: str


class Transfer(BaseModel):
    account: str


class UntaggedUnion(Constraints):
    method: Union[Card, Transfer] = Card(number="4242")


def round_trip(client: Any, values: List[Any], codec: Any) -> float:
    """Returns CPU microseconds per record. Without a codec, the records are pydantic's JSON."""
    model = type(values[0])

    def submit(producer: Any, group: List[Any]) -> List[Any]:
        return [producer.submit_many(group if codec else list(map(model.model_dump_json, group)))]

    def decode(batch: Any) -> Any:
        return batch.values() if codec else list(map(model.model_validate_json, batch.payloads))

    with new_stream(client) as stream:
        clocks = append(client, stream, values, submit, codec), read(client, stream, values, decode, codec)
    return float(sum(clock.found[1] for clock in clocks))


def main(url: str, count: str) -> None:
    with hstreamdb.sync.connect(url) as client:
        for model in Constraints, DecimalAndTime, Validator, UntaggedUnion:
            values = [model(**order) for order in orders(int(count))]
            codecs = {"pydantic": None, "JsonCodec": hstreamdb.JsonCodec(model), "default": model}
            times: Dict[str, List[float]] = {way: [] for way in codecs}
            for index in range(ROUNDS):
                for way in sorted(codecs, reverse=index % 2 == 0):
                    times[way].append(round_trip(client, values, codecs[way]))
            for way, each in times.items():
                ratio = median(ours / theirs for ours, theirs in zip(each, times["pydantic"]))
                print("%-16s%-12s%8.2f µs%8.2f" % (model.__name__, way, median(each), ratio), flush=True)


main(*sys.argv[1:])
