#!/usr/bin/env python3
"""Opens each package in a folder and checks its licences, connectors, links, names and size: contents.py FOLDER"""

import io
import os
import re
import sys
import tarfile
import zipfile
from pathlib import Path, PurePosixPath

import repository

ROOT = Path(__file__).resolve().parents[2]
# The first bytes of ELF, Mach-O and Windows files.
COMPILED = (b"\x7fELF", b"\xcf\xfa\xed\xfe", b"MZ")
EVERYWHERE = ["Rust standard library", "Meta Platforms, Inc.", "Copyright 2015-2025 Brian Smith", "\n- tokio "]
# By the name of a compiled file: the folder with its notices, and passages that they must have.
PROGRAMS = ("server-sim/packages", ["Apache DataFusion sqlparser-rs", "Leon Sorokin", "crates.io/crates/foca/"])
NOTICES = {
    "_native": ("bindings-python", ["Apache Arrow\nCopyright"]),
    "hstreamdb": ("bindings-node", ["LongYinan"]),
    "libhstreamdb_nif": ("bindings-erlang", ["Microsoft Corporation, Daan Leijen"]),
    "hstream": PROGRAMS,
    "hstream-server": PROGRAMS,
    "hstream-source": PROGRAMS,
    "hstream-destination": PROGRAMS,
}
# The server looks for these programs in its own folder.
CONNECTORS = ("hstream-source", "hstream-destination")
MAX_HEX_BYTES = 8 << 20
# The files from which a registry takes a package's repository.
MANIFEST = re.compile(
    r"[^/]+\.dist-info/METADATA|[^/]+/PKG-INFO|package/package\.json|metadata\.config|[^/]+/Cargo\.toml\.orig"
)
DESCRIPTION = re.compile(r"([^/]+/(share/doc/[^/]+/)?)?(README\.md|METADATA|PKG-INFO)")


def files_of(package):
    """The files of an archive by path, with the contents of a Hex package unpacked."""
    if package.suffix == ".whl":
        with zipfile.ZipFile(package) as archive:
            return {name: archive.read(name) for name in archive.namelist()}
    files = untar(package.read_bytes())
    if "contents.tar.gz" in files:
        files.update(untar(files.pop("contents.tar.gz")))
    return files


def untar(data):
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        return {member.name: archive.extractfile(member).read() for member in archive if member.isfile()}


def licence_faults(files):
    def named(name):
        return [data for path, data in files.items() if PurePosixPath(path).name == name]

    for path, data in files.items():
        if not data.startswith(COMPILED):
            continue
        folder, passages = NOTICES[PurePosixPath(path).name.split(".")[0]]
        notices = (ROOT / folder / "LICENSE-THIRD-PARTY").read_bytes()
        if (ROOT / "LICENSE").read_bytes() not in named("LICENSE"):
            yield f"{path} comes without LICENSE"
        if notices not in named("LICENSE-THIRD-PARTY"):
            yield f"{path} comes without {folder}/LICENSE-THIRD-PARTY"
        for passage in EVERYWHERE + passages:
            if passage.encode() not in notices:
                yield f"the notices of {path} lack {passage!r}"


def connector_faults(files):
    programs = {PurePosixPath(path) for path, data in files.items() if data.startswith(COMPILED)}
    for path in sorted(programs):
        if path.name == "hstream-server":
            yield from (f"{path} comes without {name}" for name in CONNECTORS if path.with_name(name) not in programs)


def link_faults(files):
    address = repository.url().encode()
    for path, data in files.items():
        if DESCRIPTION.fullmatch(path):
            for link in re.findall(rb"\]\((\.\./[^)]*|[\w/-]+\.md[^)]*)\)", data):
                yield f"{path} has the relative link {link.decode()}"
        # The description follows the headers of METADATA, and its links also have the address.
        headers = data.split(b"\n\n")[0] if path.endswith(("METADATA", "PKG-INFO")) else data
        if MANIFEST.fullmatch(path) and address not in headers:
            yield f"{path} does not name the repository"


def hex_name(files):
    found = re.search(rb'\{<<"name">>,<<"(\w+)">>\}', files.get("metadata.config", b""))
    return found and found[1].decode()


def faults(folder):
    packages = [path for path in Path(folder).iterdir() if path.suffix in (".whl", ".tgz", ".gz", ".tar", ".crate")]
    if not packages:
        yield f"{folder} has no packages"
    hex_names = set()
    for package in sorted(packages):
        files = files_of(package)
        for fault in (*licence_faults(files), *connector_faults(files), *link_faults(files)):
            yield f"{package.name}: {fault}"
        name = hex_name(files)
        if name and name in hex_names:
            yield f"{package.name}: another package also has the Hex name {name}"
        hex_names.add(name)
        is_optimised = os.environ.get("CARGO_PROFILE_RELEASE_OPT_LEVEL") != "0"
        if name and is_optimised and package.stat().st_size > MAX_HEX_BYTES:
            yield f"{package.name}: rebar3 3.19 refuses a package of more than {MAX_HEX_BYTES} bytes"


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit("\n".join(faults(sys.argv[1])) or None)
