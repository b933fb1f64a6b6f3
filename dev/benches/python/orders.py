"""The structured records of the benchmarks, their verification, and the fastest JSON library for them."""

import timeit
from typing import Any, Callable, Dict, List, Tuple

import msgspec
import orjson

Order = Dict[str, Any]

#: Records per call of a batched append.
CALL = 500
#: Records that each work handles before the measurement.
WARM_UP = 20_000


def orders(count: int) -> List[Order]:
    return [
        {
            "id": n,
            "user": "user-%d" % (n % 1000),
            "item": "item-%d" % (n % 50),
            "price": n % 10000 / 100 + 0.005,
            "quantity": n % 7 + 1,
            "paid": n % 2 == 0,
        }
        for n in range(count)
    ]


def fastest_json() -> Tuple[Callable[[Any], bytes], Callable[[bytes], Any]]:
    """Returns the faster encoder and the faster decoder of orjson and msgspec on this machine."""

    def fastest(functions: List[Any], values: List[Any]) -> Any:
        return min(functions, key=lambda each: min(timeit.repeat(lambda: list(map(each, values)), number=5, repeat=9)))

    sample = orders(CALL)
    dumps = fastest([orjson.dumps, msgspec.json.Encoder().encode], sample)
    return dumps, fastest([orjson.loads, msgspec.json.Decoder().decode], list(map(dumps, sample)))


class ReceivedOrders:
    """Counts received orders, and compares the first and the last of each batch with the sent ones."""

    def __init__(self, sent: List[Order]) -> None:
        self.sent, self.count = sent, 0

    @property
    def is_complete(self) -> bool:
        return self.count == len(self.sent)

    def add(self, batch: List[Any]) -> None:
        end = self.count + len(batch)
        if batch and (end > len(self.sent) or (batch[0], batch[-1]) != (self.sent[self.count], self.sent[end - 1])):
            raise SystemExit("records were lost or changed after the first %d" % self.count)
        self.count = end
