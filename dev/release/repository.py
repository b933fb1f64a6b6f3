#!/usr/bin/env python3
"""Adds the repository's web address to package descriptions and manifests.

repository.py url                   prints the address, or nothing if it is unknown
repository.py readme FILE           prints a Markdown file of the repository, with links that work outside it
repository.py metadata FOLDER FILE  adapts the METADATA FILE of a wheel that was built from FOLDER
repository.py project FOLDER        adapts README.md and pyproject.toml of a FOLDER in place, in a throwaway checkout

The address is HSTREAM_REPOSITORY_URL, or else that of the git remote `origin`. Without one, a link becomes its text and
the path of its target.
"""

import os
import re
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

ROOT = Path(__file__).resolve().parents[2]
# A block of code, which stays as it is, or a link.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|(?P<image>!?)\[(?P<text>[^\[\]]*)\]\((?P<target>[^()\s]+)\)", re.M | re.S)


def git(*arguments):
    return subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True).stdout.strip()


def url():
    setting = os.environ.get("HSTREAM_REPOSITORY_URL")
    if setting is None:
        return web_address(git("config", "--get", "remote.origin.url"))
    if setting and not web_address(setting):
        sys.exit(
            "repository.py: HSTREAM_REPOSITORY_URL must be a web address, such as https://example.com/team/hstreamdb"
        )
    return web_address(setting)


def web_address(remote):
    """Converts a git remote to a web address without credentials. A local remote gives an empty string."""
    parts = urlsplit(re.sub(r"^([\w.-]+@[\w.-]+):", r"ssh://\1/", remote))
    if parts.scheme not in ("http", "https", "ssh", "git") or not parts.hostname:
        return ""
    if parts.scheme.startswith("http"):
        site = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
    else:
        site = f"https://{parts.hostname}"
    return site + "/" + re.sub(r"\.git$", "", parts.path.strip("/"))


def with_outside_links(text, folder):
    """Rewrites the links of a page in `folder` that lead to files of the repository."""
    address, commit = url(), git("rev-parse", "HEAD") or "HEAD"

    def rewrite(link):
        path, mark, anchor = (link["target"] or "").partition("#")
        target = Path(os.path.normpath(ROOT / folder / path))
        # Web addresses and rustdoc's links to items are not files.
        if not path or not target.exists():
            return link[0]
        name = target.relative_to(ROOT).as_posix()
        if not address:
            return f"{link['text']} (`{name}` in the repository)"
        view = "raw" if link["image"] else "tree" if target.is_dir() else "blob"
        return f"{link['image']}[{link['text']}]({address}/{view}/{commit}/{name}{mark}{anchor})"

    return CODE_OR_LINK.sub(rewrite, text)


def readme(file):
    return with_outside_links((ROOT / file).read_text(encoding="utf-8"), Path(file).parent)


def adapt_metadata(folder, file):
    headers, _, description = Path(file).read_text(encoding="utf-8").partition("\n\n")
    if url():
        headers += f"\nProject-URL: Repository, {url()}"
    Path(file).write_bytes(f"{headers}\n\n{with_outside_links(description, folder)}".encode())


def adapt_project(folder, root=ROOT):
    """Adapts the copy of a crate or Python project in `root`."""
    if (ROOT / folder / "README.md").exists():
        (root / folder / "README.md").write_bytes(readme(f"{folder}/README.md").encode())
    manifest = root / folder / "pyproject.toml"
    if manifest.exists() and url():
        manifest.write_bytes(manifest.read_bytes() + f'\n[project.urls]\nRepository = "{url()}"\n'.encode())


def main(arguments):
    command, count = arguments[:1], len(arguments) - 1
    if command == ["url"] and count == 0:
        print(url())
    elif command == ["readme"] and count == 1:
        sys.stdout.buffer.write(readme(arguments[1]).encode())
    elif command == ["metadata"] and count == 2:
        adapt_metadata(*arguments[1:])
    elif command == ["project"] and count == 1:
        adapt_project(arguments[1])
    else:
        sys.exit(__doc__)


if __name__ == "__main__":
    main(sys.argv[1:])
