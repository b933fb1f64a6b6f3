"""Writes the fixture of a release with that release's server. README.md has the steps."""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import tarfile
import time
from contextlib import closing, nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import database
from node import RELEASES, is_at_least, nats, node, transfer
from server import Row
from session import Session, eventually
from topics import TOPICS, Writer

#: An answer is final once it has stayed the same for this long.
_QUIET_SECONDS = 5
_DIRECTORY = ["--data-dir", "directory"]


def store_topics(binary: Path, release: str, folder: Path, store: list[str], name: str) -> list[Row]:
    """Returns the later steps. The server of a data directory is killed, so that the next one has to recover it."""
    exports = f"{name}-exports"
    with database.started("fsync=off") as postgres, node(binary, release, folder, store, exports) as server:
        with closing(Session(server, folder, exports)) as session:
            writer = Writer(release, session, postgres)
            for store_topic, first, last in TOPICS:
                if is_at_least(release, first) and is_at_least(last, release):
                    writer.topic = store_topic.__name__
                    store_topic(writer)
        time.sleep(2 * _QUIET_SECONDS)
        if name == "nats":
            server.stop()
        elif is_at_least(release, "0.8"):
            dump = postgres.client("pg_dump", "--no-owner", "--inserts", "mirror")
            (folder / "mirror.sql").write_bytes(subprocess.check_output(dump))
    shutil.rmtree(folder / "tasks", ignore_errors=True)
    (folder / "directory/backup.sock").unlink(missing_ok=True)
    return writer.steps


def record_answers(binary: Path, release: str, original: Path, name: str, steps: list[Row]) -> list[Any]:
    """Runs the steps on a copy. Each group of consecutive questions waits until none of its answers changes."""
    folder = original.with_name(f"{name}-copy")
    shutil.copytree(original, folder)
    exports = f"{name}-exports"
    with nats(folder, "nats-files") if name == "nats" else nullcontext(_DIRECTORY) as store:
        with node(binary, release, folder, store, exports) as server:
            with closing(Session(server, folder, exports)) as session:
                time.sleep(_QUIET_SECONDS)
                answers: list[Any] = []
                questions: list[list[Any]] = []
                for step in steps:
                    if "ask" in step:
                        questions.append(step["ask"])
                        continue
                    answers += final_answers(session, questions)
                    questions = []
                    answers.append(session.call(*step["do"]))
                return answers + final_answers(session, questions)


def final_answers(session: Session, questions: list[list[Any]]) -> list[Any]:
    def ask() -> list[Any]:
        return [session.call(*question) for question in questions]

    def stays(answers: list[Any]) -> bool:
        time.sleep(_QUIET_SECONDS)
        return ask() == answers

    return eventually(ask, stays) if questions else []


def add_copies(binary: Path, release: str, folder: Path) -> None:
    """Adds the backups that the release can take, and the stores that it restores from them."""
    if is_at_least(release, "0.6-views"):
        with nats(folder, "nats-files") as store:
            transfer(binary, folder, "backup", "nats-backup", store)
        shutil.rmtree(folder / "nats-files")
    if is_at_least(release, "0.6-joins"):
        # The command would recover the directory.
        shutil.copytree(folder / "directory", folder / "recovered")
        transfer(binary, folder, "backup", "directory-backup", ["--data-dir", "recovered"])
        shutil.rmtree(folder / "recovered")
        transfer(binary, folder, "restore", "directory-backup", ["--data-dir", "restored-directory"])
        with nats(folder, "imported-nats-files") as store:
            transfer(binary, folder, "restore", "directory-backup", store)


def pack(folder: Path, archive: Path) -> None:
    def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.uname = member.gname = ""
        member.uid = member.gid = member.mtime = 0
        return member

    kept = [path for path in sorted(folder.iterdir()) if path.name != "tasks" and path.suffix not in (".log", ".yaml")]
    with tarfile.open(archive, "w:xz") as files:
        for path in kept:
            files.add(path, path.name, filter=anonymous)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", choices=RELEASES)
    parser.add_argument("server", type=Path, help="its program, with its connectors in the same folder")
    arguments = parser.parse_args()
    release = arguments.release
    binary = arguments.server.resolve()
    with TemporaryDirectory(prefix="hstream-fixture-") as scratch:
        folder = Path(scratch, "fixture")
        folder.mkdir()
        steps = store_topics(binary, release, folder, _DIRECTORY, "directory")
        answers = record_answers(binary, release, folder, "directory", steps)
        with nats(folder, "nats-files") as store:
            store_topics(binary, release, folder, store, "nats")
        nats_answers = record_answers(binary, release, folder, "nats", steps)
        add_copies(binary, release, folder)
        for step, answer, nats_answer in zip(steps, answers, nats_answers):
            step["answer"] = answer
            if nats_answer != answer:
                step["nats_answer"] = nats_answer
        fixture = Path(__file__).with_name("fixtures") / release
        fixture.mkdir(parents=True, exist_ok=True)
        pack(folder, fixture / "data.tar.xz")
        (fixture / "steps.jsonl").write_text("".join(f"{json.dumps(step)}\n" for step in steps))


main()
