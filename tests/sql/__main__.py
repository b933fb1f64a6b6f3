"""Compares the server's SQL with DuckDB and PostgreSQL."""

from __future__ import annotations

import argparse
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Callable, Iterator, Optional, Tuple

import answers
import decimals
import declared
import deploys
import duckdb
import everyday
import joins
import manual
import names
import nexmark
import serial_order
import strict
import strict_queries
import subqueries
import table_histories
import table_outcomes
import tutorial
import view_equality
import view_stacks
from generated import Round
from reference import Reference
from server import Refused, Server, started

SUITE = "sql-duckdb"
WORKERS = 2
#: A round of joins takes as long as the other generated queries of several seeds.
SEEDS_PER_JOIN_ROUND = 4
SEEDS_PER_SUBQUERY_ROUND = 8
SEEDS_PER_TABLE_HISTORY = 8
SEEDS_PER_STACK_HISTORY = 150
#: The groups that `make test-all` runs as a part of their own.
HISTORY_GROUPS = ("tables", "stacks", "views")


def seeds() -> range:
    first = int(os.environ.get("HSTREAM_TEST_SEED", "1"))
    if os.environ.get("HSTREAM_TEST_FULL", "") not in ("", "0"):
        return range(first, first + 2000)
    return range(first, first + (150 if os.environ.get("HSTREAM_TEST_ALL") else 4))


@dataclass
class Outcome:
    group: str
    seconds: float
    has_passed: bool


#: The group and the name of a test, and a function that returns its problem.
Test = Tuple[str, str, Callable[[Server, Reference], Optional[str]]]


def tests() -> Iterator[Test]:
    yield "nexmark", "nexmark", lambda *_: nexmark.check()
    yield "tutorial", "the upstream tutorial", lambda server, _: tutorial.check(server)
    yield "declared", "declared columns against PostgreSQL", lambda *_: declared.check(seeds()[:200])
    yield "strict", "strict mode and application grammar against PostgreSQL", lambda *_: strict.check()
    yield "strict", "failures of strict queries, and replacements", lambda *_: strict_queries.check()
    yield "names", "names and subqueries without an oracle", lambda *_: names.check()
    yield (
        "views",
        "rows of a view expire without reads",
        lambda server, _: view_equality.check_expiry_without_reads(server),
    )
    yield "views", "a warning ends with its cause", lambda server, _: view_equality.check_current_failures(server)
    for seed in seeds()[::SEEDS_PER_SUBQUERY_ROUND]:
        for kind in ("declared streams", "undeclared streams", "views"):
            name = f"subqueries over {kind} (HSTREAM_TEST_SEED={seed})"
            yield "subqueries", name, lambda *_, seed=seed, kind=kind: subqueries.check(seed, kind)
    yield "tables", "the search for a serial order", lambda *_: serial_order.check_itself()
    yield "tables", "table outcomes against PostgreSQL", lambda *_: table_outcomes.check(seeds())
    yield "tables", "view reads while a table resumes", lambda *_: table_histories.check_reads_during_resume()
    for seed in seeds()[::SEEDS_PER_TABLE_HISTORY]:
        for place, check in (("one node", table_histories.check_node), ("a cluster", table_histories.check_cluster)):
            name = f"table histories on {place} (HSTREAM_TEST_SEED={seed})"
            yield "tables", name, lambda *_, seed=seed, check=check: check(seed)
    yield "stacks", "a sample of the view stacks", lambda *_: view_stacks.check_sample(seeds()[0])
    for seed in seeds()[::SEEDS_PER_STACK_HISTORY] if os.environ.get("HSTREAM_TEST_ALL") else []:
        for place, check in (("one node", view_stacks.check_node), ("a cluster", view_stacks.check_cluster)):
            name = f"view stacks on {place} (HSTREAM_TEST_SEED={seed})"
            yield "stacks", name, lambda *_, seed=seed, check=check: check(seed)
    for file in answers.files():
        yield "answers", f"the recorded answers in {file.name}", lambda *_, file=file: answers.check(file)
    for page in manual.pages():
        yield "manual", f"the manual page {page.name}", lambda *_, page=page: manual.check(page)
    for seed in seeds()[::SEEDS_PER_JOIN_ROUND]:
        yield "joins", f"generated joins (HSTREAM_TEST_SEED={seed})", lambda *_, seed=seed: joins.check(seed)
        yield "views", f"generated views (HSTREAM_TEST_SEED={seed})", lambda *_, seed=seed: view_equality.check(seed)
        for group, deploy in (("views", deploys.check_views), ("tables", deploys.check_tables)):
            name = f"deploys of {group} (HSTREAM_TEST_SEED={seed})"
            yield group, name, lambda *_, seed=seed, deploy=deploy: deploy(seed)
        name = f"generated decimals (HSTREAM_TEST_SEED={seed})"
        yield "decimals", name, lambda server, _, seed=seed: decimals.check(server, seed)
    for case in everyday.cases():
        yield case.file, case.name, partial(everyday.check, case, everyday.FILES[case.file])
        if case.also_runs_stored:
            yield "stored", f"stored {case.name}", partial(everyday.check, case, everyday.read_stored)
    yield "share", "the documented share", lambda *_: everyday.check_documented_share()
    for seed in seeds():
        for query in (Round.projection, Round.filter, Round.grouping, Round.view_read):
            name = f"generated {query.__name__} (HSTREAM_TEST_SEED={seed})"
            yield "generated", name, partial(Round.run, query, seed)


def run_worker(remaining: Iterator[Test]) -> list[Outcome]:
    """Takes tests from the iterator that all workers share, and runs them on a server of its own."""
    outcomes, reference = [], Reference()
    with started() as server:
        everyday.load_tables(server, reference)
        for group, name, test in remaining:
            began = time.monotonic()
            try:
                problem = test(server, reference)
            except duckdb.Error as error:
                problem = f"DuckDB cannot run it: {error}"
            except (Refused, RuntimeError, TimeoutError) as error:
                problem = f"{type(error).__name__}: {error}"
            outcomes.append(Outcome(group, time.monotonic() - began, problem is None))
            if problem is not None:
                print(f"FAILED {name}\n    {problem}", flush=True)
    return outcomes


def selected_tests() -> list[Test]:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("texts", nargs="*", help="only tests whose names contain one of these")
    parser.add_argument(
        "--histories", action=argparse.BooleanOptionalAction, help="only the tests of tables and views, or none of them"
    )
    arguments = parser.parse_args()
    return [
        (group, name, test)
        for group, name, test in tests()
        if arguments.histories in (None, group in HISTORY_GROUPS)
        and (not arguments.texts or any(text in name for text in arguments.texts))
    ]


def main() -> int:
    selected = iter(selected_tests())
    with ThreadPoolExecutor(WORKERS) as pool:
        outcomes = [outcome for part in pool.map(run_worker, [selected] * WORKERS) for outcome in part]
    if "HSTREAM_TEST_TIMES" in os.environ:
        with open(os.environ["HSTREAM_TEST_TIMES"], "a") as times:
            for group in {outcome.group for outcome in outcomes}:
                seconds = sum(outcome.seconds for outcome in outcomes if outcome.group == group)
                times.write(f"{seconds:.3f}\t{SUITE}\t{group}\n")
    passed = sum(outcome.has_passed for outcome in outcomes)
    print(everyday.share())
    print(f"{SUITE}: {passed} passed, {len(outcomes) - passed} failed")
    return int(passed < len(outcomes) or passed == 0)


if __name__ == "__main__":
    sys.exit(main())
