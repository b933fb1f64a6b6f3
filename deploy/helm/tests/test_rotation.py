"""Runs the script of the backup Job with a stand-in for the server, which writes complete or incomplete backups."""

import os
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parent.parent / "hstream" / "backup.sh"
MANIFESTS = {"complete": "{}", "incomplete": '{"incomplete_streams": ["s"]}', "broken": '{"fails the check": 1}'}
SERVER = """#!/bin/sh
[ "$2" != --verify ] || exec grep -qv "fails the check" "$3/manifest.json"
mkdir "$2" && echo "$NEW_MANIFEST" >"$2/manifest.json" && ! grep -q incomplete "$2/manifest.json"
"""


@pytest.mark.parametrize(
    ("older", "new", "kept"),
    [
        (["complete", "broken", "incomplete"], "complete", [2]),
        (["complete", "complete", "incomplete", "incomplete"], "incomplete", [1, 3]),
        (["complete", "complete", "broken", "incomplete"], "incomplete", [1, 2, 3]),
        (["incomplete", "incomplete"], "incomplete", [1]),
    ],
)
def test_the_last_complete_backup_is_kept(tmp_path: Path, older: list[str], new: str, kept: list[int]) -> None:
    server = tmp_path / "hstream-server"
    server.write_text(SERVER)
    server.chmod(0o755)
    names = [f"b-2020-01-1{day}-021500" for day in range(len(older))]
    for name, kind in zip(names, older):
        (tmp_path / name).mkdir()
        (tmp_path / name / "manifest.json").write_text(MANIFESTS[kind])
    variables = {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "BACKUP_PREFIX": "b",
        "BACKUP_KEEP": "2",
        "NEW_MANIFEST": MANIFESTS[new],
    }
    script = SCRIPT.read_text().replace("cd /backups\n", "")
    job = subprocess.run(["sh", "-c", script], cwd=tmp_path, env=variables, check=False)
    assert job.returncode == (0 if new == "complete" else 1)
    assert sorted(path.name for path in tmp_path.glob("b-*"))[:-1] == [names[number] for number in kept]
