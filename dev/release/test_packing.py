"""Packs stand-in binaries with the real scripts and opens the packages. test.sh checks those of a release."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import contents
import repository
import sources

ROOT = Path(__file__).resolve().parents[2]
ADDRESS = "https://example.com/team/hstreamdb"


def with_address(address):
    return mock.patch.dict(os.environ, HSTREAM_REPOSITORY_URL=address)


def run(*command):
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        raise AssertionError(done.stdout)


@with_address(ADDRESS)
class Packages(unittest.TestCase):
    def setUp(self):
        self.scratch = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.scratch)
        self.dist = self.scratch / "dist"
        self.binary = shutil.copy(shutil.which("true"), self.scratch / "hstream-server")
        for program in ("hstream", *contents.CONNECTORS):
            shutil.copy(self.binary, self.scratch / program)

    def check(self, count):
        """Checks the packages, and returns the files of each."""
        self.assertEqual(list(contents.faults(self.dist)), [])
        packages = [contents.files_of(path) for path in sorted(self.dist.iterdir())]
        self.assertEqual(len(packages), count)
        return packages

    def test_the_client_wheel_has_notices_and_links(self):
        run("bindings-python/pack.sh", self.binary, "linux_x86_64", self.dist)
        (files,) = self.check(1)
        (metadata,) = (data.decode() for path, data in files.items() if path.endswith("/METADATA"))
        self.assertIn("\nLicense-File: LICENSE-THIRD-PARTY\n", metadata)
        self.assertRegex(metadata, rf"\]\({ADDRESS}/blob/\w{{40}}/docs/compatibility/upstream/python-client.md\)")
        without = {path: data for path, data in files.items() if not path.endswith("LICENSE-THIRD-PARTY")}
        self.assertEqual(len(list(contents.licence_faults(without))), 1)

    def test_the_free_threaded_wheel_has_its_own_tag_and_module(self):
        run("bindings-python/pack.sh", self.binary, "manylinux_2_17_x86_64.manylinux2014_x86_64", self.dist, "cp314t")
        (files,) = self.check(1)
        (wheel,) = (data.decode() for path, data in files.items() if path.endswith("/WHEEL"))
        tags = [line for line in wheel.splitlines() if line.startswith("Tag: ")]
        self.assertEqual(tags, [f"Tag: cp314-cp314t-manylinux{name}_x86_64" for name in ("_2_17", "2014")])
        self.assertEqual([path for path in files if path.endswith(".so")], ["hstreamdb/_native.so"])

    def test_the_server_packages_have_connectors_notices_and_links(self):
        run("server-sim/packages/pack.sh", self.binary, "linux-x64-gnu", self.dist)
        for files in self.check(3):
            has_server = any(path.endswith("/hstream-server") for path in files)
            without = {path: data for path, data in files.items() if not path.endswith("/hstream-source")}
            self.assertEqual(len(list(contents.connector_faults(without))), has_server)

    def test_the_node_packages_have_notices_and_links(self):
        program = """import { pack } from './bindings-node/npm/pack.mjs'
            pack(process.argv[1], { 'linux-x64-gnu': process.argv[2] }, process.argv[3])"""
        (self.scratch / "code").mkdir()
        run("node", "--input-type=module", "-e", program, self.dist, self.binary, self.scratch / "code")
        self.check(2)

    def test_each_erlang_platform_has_notices_and_its_own_hex_name(self):
        for platform in ("linux-x64-gnu", "linux-x64-musl", "darwin-arm64"):
            run("bindings-erlang/package.sh", self.binary, platform, self.dist)
        packages = self.check(3)
        names = ["hstreamdb_erl_darwin_arm64", "hstreamdb_erl_linux_x64_musl", "hstreamdb_erl"]
        self.assertEqual([contents.hex_name(files) for files in packages], names)
        for files in packages:
            self.assertIn(b'{<<"app">>,<<"hstreamdb_erl">>}', files["metadata.config"])

    def test_source_packages_have_links(self):
        sources.main(self.scratch / "sources", "bindings-python")
        manifest = self.scratch / "sources/bindings-python/Cargo.toml"
        run(".setup/py/bin/maturin", "sdist", "-m", manifest, "-o", self.dist)
        self.check(1)
        client = self.scratch / "sources/core-client"
        self.assertIn(f'\nrepository = "{ADDRESS}"\n', (client / "Cargo.toml").read_text(encoding="utf-8"))
        self.assertNotIn("](../", (client / "README.md").read_text(encoding="utf-8"))

    def test_the_release_steps_publish_every_crate_after_its_dependencies(self):
        sources.main(self.scratch / "crates", "server-sim", "cli")
        command = ["cargo", "metadata", "--offline", "--no-deps", "--format-version", "1"]
        metadata = subprocess.run(command, cwd=self.scratch / "crates", check=True, capture_output=True).stdout
        packages = json.loads(metadata)["packages"]
        page = (ROOT / "docs/development/releasing.md").read_text()
        order = " ".join(re.findall(r"for crate in (.*); do", page)).split()
        self.assertCountEqual(order, [package["name"] for package in packages])
        for package in packages:
            needed = {dependency["name"] for dependency in package["dependencies"] if "path" in dependency}
            self.assertLessEqual(needed, set(order[: order.index(package["name"])]), package["name"])


class Images(unittest.TestCase):
    def test_the_last_stage_copies_both_licence_files(self):
        for file in ROOT.glob("deploy/*/Containerfile"):
            stage = file.read_text(encoding="utf-8").split("\nFROM ")[-1]
            self.assertIn(
                "\nCOPY LICENSE server-sim/packages/LICENSE-THIRD-PARTY /usr/local/share/doc/hstream/\n", stage
            )


class Links(unittest.TestCase):
    def test_a_remote_becomes_a_web_address_without_credentials(self):
        for remote in (
            "git@example.com:team/hstreamdb.git",
            "ssh://git@example.com:2222/team/hstreamdb.git",
            "https://user:secret@example.com/team/hstreamdb.git/",
        ):
            self.assertEqual(repository.web_address(remote), ADDRESS)
        for remote in ("", "/srv/hstreamdb", "../hstreamdb", "file:///srv/hstreamdb"):
            self.assertEqual(repository.web_address(remote), "")

    @with_address("")
    def test_without_an_address_a_link_names_its_file(self):
        text = repository.with_outside_links("See [limits](../docs/reference/sql/queries.md#limits).", "cli")
        self.assertEqual(text, "See limits (`docs/reference/sql/queries.md` in the repository).")

    @with_address(ADDRESS)
    def test_code_and_other_links_stay(self):
        text = "[a](#install) [b](https://example.com/) [`C`](crate::Client)\n```\n[d](../README.md)\n```\n"
        self.assertEqual(repository.with_outside_links(text, "cli"), text)


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"packing: {result.testsRun - failed} passed, {failed} failed")
    sys.exit(bool(failed))
