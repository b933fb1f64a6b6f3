"""Runs the examples in the docstrings, in the package's README and on its reference page."""

import asyncio
import doctest
import inspect
import os
import re
import textwrap
from typing import Any, Dict, Iterator

import hstreamdb
import hstreamdb.progress
import hstreamdb.record_id
import hstreamdb.resources
import hstreamdb.sync
import hstreamdb.testing
from hstreamdb import _native
from server_process import ROOT, ServerTestCase

README = os.path.join(ROOT, "bindings-python", "README.md")
REFERENCE = os.path.join(ROOT, "docs", "reference", "clients", "python.md")


class Docstrings(ServerTestCase):
    def documented(self):
        """Every docstring with examples, by name."""
        for module in (
            hstreamdb,
            hstreamdb.progress,
            hstreamdb.record_id,
            hstreamdb.resources,
            hstreamdb.sync,
            hstreamdb.testing,
            _native,
        ):
            yield module.__name__, module.__doc__
            for name, member in vars(module).items():
                if name.startswith("_") or getattr(member, "__doc__", None) is None:
                    continue
                yield "%s.%s" % (module.__name__, name), member.__doc__
                if inspect.isclass(member):
                    for method, value in vars(member).items():
                        if getattr(value, "__doc__", None):
                            yield "%s.%s.%s" % (module.__name__, name, method), value.__doc__

    def test_docstring_examples_pass(self):
        parser, seen = doctest.DocTestParser(), set()
        runner = doctest.DocTestRunner(verbose=False, optionflags=doctest.NORMALIZE_WHITESPACE)
        for name, text in self.documented():
            if not isinstance(text, str) or ">>>" not in text or text in seen:
                continue
            seen.add(text)
            names = {"hstreamdb": hstreamdb, "url": self.url}
            names.update({each: getattr(hstreamdb.resources, each) for each in hstreamdb.resources.__all__})
            names["RecordId"] = hstreamdb.RecordId
            test = parser.get_doctest(textwrap.dedent(text), names, name, None, None)
            runner.run(test, clear_globs=False)
        self.assertGreaterEqual(len(seen), 6, seen)
        self.assertEqual(runner.summarize(verbose=False).failed, 0)


class PageCase(ServerTestCase):
    def run_programs(self, with_frameworks: bool) -> Iterator[Dict[str, Any]]:
        """Runs the programs of both pages in order, and yields the global names of each."""
        # Names must be unique on a server. Later programs use the streams of earlier ones.
        suffix = self.unique("")
        for page in (README, REFERENCE):
            with open(page, encoding="utf-8") as file:
                blocks = re.findall(r"^```python\n(.*?)^```", file.read(), re.M | re.S)
            for block in blocks:
                if not with_frameworks and re.search(r"^from (flask|fastapi) ", block, re.M):
                    continue
                for name in ("orders", "billing", "readings"):
                    block = block.replace('"%s"' % name, '"%s%s"' % (name, suffix))
                block = block.replace("hstream://127.0.0.1:6570", self.url)
                names = {"__name__": "__main__"}
                try:
                    exec(compile(block, page, "exec"), names)
                finally:
                    asyncio.set_event_loop(None)
                yield names


class Readme(PageCase):
    def test_readme_programs_run(self) -> None:
        self.assertGreaterEqual(len(list(self.run_programs(with_frameworks=False))), 2)
