#!/usr/bin/env python3
"""Copies crates and their dependencies in this repository to a standalone workspace: sources.py FOLDER server-sim cli

The copies are for registries and source packages. They omit the tests, which need other crates, and dev/workspace-hack,
which only speeds up builds in the repository.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import repository

ROOT = Path(__file__).resolve().parents[2]
# Relative to a crate.
NOT_SHIPPED = re.compile(r"(tests|benches|examples|crates|packages)/|[^/]*\.sh$")


def main(folder, *crates):
    folder, crates = Path(folder), with_dependencies(crates)
    shutil.rmtree(folder, ignore_errors=True)
    for crate in crates:
        for file in files(crate):
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(ROOT / file, folder / file)
        shutil.copyfile(ROOT / "LICENSE", folder / crate / "LICENSE")
        (folder / crate / "Cargo.toml").write_text(crate_manifest((ROOT / crate / "Cargo.toml").read_text()))
        repository.adapt_project(crate, folder)
    (folder / "Cargo.toml").write_text(workspace_manifest((ROOT / "Cargo.toml").read_text(), crates))
    # The versions that the repository is tested with.
    shutil.copyfile(ROOT / "Cargo.lock", folder / "Cargo.lock")
    subprocess.run(["cargo", "update", "--quiet", "--offline", "--workspace"], cwd=folder, check=True)


def with_dependencies(crates):
    """Returns the folders of these crates and of all crates that they need, dependencies first."""
    command = ["cargo", "metadata", "--locked", "--no-deps", "--format-version", "1"]
    packages = json.loads(subprocess.run(command, cwd=ROOT, check=True, capture_output=True).stdout)["packages"]
    dependencies = {Path(package["manifest_path"]).parent: package["dependencies"] for package in packages}

    def needed(folder):
        for dependency in dependencies[folder]:
            if "path" in dependency and dependency["kind"] != "dev" and dependency["name"] != "workspace-hack":
                yield from needed(Path(dependency["path"]))
        yield folder.relative_to(ROOT).as_posix()

    return list(dict.fromkeys(folder for crate in crates for folder in needed(ROOT / crate)))


def files(crate):
    """Lists a crate's tracked files, and untracked files that git does not ignore."""
    listed = ["git", "ls-files", "--cached", "--others", "--exclude-standard", crate]
    names = subprocess.run(listed, cwd=ROOT, check=True, capture_output=True, text=True).stdout.splitlines()
    return [name for name in names if not NOT_SHIPPED.match(name[len(crate) + 1 :]) and (ROOT / name).exists()]


def crate_manifest(text):
    dropped = ("[dev-dependencies]", "[[test]]", "[[bench]]")
    kept = "".join(section for section in sections(text) if not section.startswith(dropped))
    if repository.url():
        kept = kept.replace("[package]\n", f'[package]\nrepository = "{repository.url()}"\n', 1)
    return re.sub(r"^(# .*\n)?(autotests|publish|workspace-hack)\b.*\n", "", kept, flags=re.M)


def workspace_manifest(text, crates):
    members = ", ".join(f'"{crate}"' for crate in crates)
    text = re.sub(r"^members = \[.*?^\]\n", f"members = [{members}]\n", text, flags=re.M | re.S)
    text = re.sub(r"^(# .*\n)?(default-members|publish)\b.*\n", "", text, flags=re.M)
    others = [path for path in re.findall(r'^[\w-]+ = \{ path = "([^"]+)"', text, re.M) if path not in crates]
    for path in others:
        text = re.sub(rf'^[\w-]+ = \{{ path = "{path}".*\n', "", text, flags=re.M)
    return text


def sections(text):
    return re.split(r"^(?=\[)", text, flags=re.M)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
