"""Tests that the runner notices what is wrong in a guide."""

from __future__ import annotations

import re
import sys
import unittest
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from expectation import matches
from guide import Guide, parse
from ports import Ports
from run import Failure, Run


def block(language: str, text: str = "true") -> str:
    return f"```{language}\n{text}\n```\n\n"


def parsed(text: str, page: str = "page.md") -> Guide:
    with TemporaryDirectory() as root:
        Path(root, page).parent.mkdir(parents=True, exist_ok=True)
        Path(root, page).write_text(text, encoding="utf-8")
        return parse(Path(root), page)


class Conventions(unittest.TestCase):
    def test_code_that_would_not_run_is_a_fault(self) -> None:
        for text in (
            block("bash"),
            block("text"),
            "<!-- not run -->\n" + block("sh"),
            "<!-- runs until stoped -->\n" + block("sh"),
            "Save this as `unused.py`:\n\n" + block("python"),
            "<!-- runs until stopped -->\n" + block("python") + "Then:\n\n" + block("python"),
            block("sh", "curl https://example.com/"),
        ):
            self.assertEqual(len(parsed(text).faults), 1, text)

    def test_a_reason_excludes_a_block_and_its_output(self) -> None:
        guide = parsed("<!-- not run: it needs root -->\n" + block("sh") + block("text"))
        self.assertEqual((guide.steps, guide.faults), ([], []))

    def test_a_client_guide_needs_every_language(self) -> None:
        page, three = "docs/guides/clients/x.md", block("python") + block("js") + block("rust")
        self.assertEqual(len(parsed(three, page).faults), 1)
        self.assertEqual(parsed(three + block("erlang"), page).faults, [])
        self.assertEqual(parsed("<!-- only: python -->\n" + block("python"), page).faults, [])

    def test_only_the_example_of_a_reference_page_runs(self) -> None:
        start, rest = "<!-- needs: no server -->\n" + block("text"), "## Rules\n\n<!-- other -->\n" + block("bash")
        example = "## Example\n\n" + block("sh", "one") + "### More\n\n" + block("sh", "two")
        guide = parsed(start + example + rest, "docs/reference/x.md")
        self.assertEqual([step.text for step in guide.steps], ["one\n", "two\n"])
        self.assertEqual((guide.needs, guide.faults), ({"no server"}, []))
        self.assertEqual(parsed(start + rest, "docs/reference/x.md").steps, [])


class Output(unittest.TestCase):
    def test_only_the_ellipsis_is_a_wildcard(self) -> None:
        self.assertTrue(matches("id …\n…\nend\n", "id 7\nend\n"))
        self.assertTrue(matches("…\nend\n", "a\nb\nend  \n"))
        self.assertFalse(matches("a.c\n", "abc\n"))

    def test_further_lines_are_allowed_only_for_a_running_program(self) -> None:
        self.assertFalse(matches("a\n", "a\nb\n"))
        self.assertTrue(matches("a\n", "a\nb\n", more_may_follow=True))
        self.assertFalse(matches("a\n", "ab\n", more_may_follow=True))


class Redirection(unittest.TestCase):
    def test_ports_are_replaced_and_amounts_are_not(self) -> None:
        with closing(Ports()) as ports:
            code = 'hstream://localhost 127.0.0.1:8080 "port" = 5432 --port 6580 {"cents":8080} 0.6570'
            wanted = f'hstream://localhost:{ports[6570]} 127.0.0.1:{ports[8080]} "port" = {ports[5432]}'
            self.assertEqual(ports.redirect(code), f'{wanted} --port {ports[6570] + 10} {{"cents":8080}} 0.6570')
            self.assertEqual(ports.restore(f"at 127.0.0.1:{ports[6572]}"), "at 127.0.0.1:6572")


class Runs(unittest.TestCase):
    def follow(self, text: str) -> None:
        self.guide_run = Run(parsed(f"<!-- needs: no server -->\n{text}"), "sh")
        with TemporaryDirectory() as scratch:
            self.guide_run.follow(Path(scratch), {})

    def test_wrong_output_fails_with_the_line_and_the_difference(self) -> None:
        with self.assertRaisesRegex(Failure, r"-two\n\+one"):
            self.follow(block("sh", "word=one") + block("sh", "echo $word") + block("text", "two"))
        self.assertEqual(self.guide_run.line, 6)

    def test_a_failed_command_fails(self) -> None:
        for text in (block("sh", "false | cat\ntrue"), "<!-- test: false -->", "<!-- fails -->\n" + block("sh")):
            with self.assertRaisesRegex(Failure, "exit status"):
                self.follow(text)

    def test_background_jobs_end_with_a_failed_page(self) -> None:
        with self.assertRaises(Failure) as failure:
            self.follow(block("sh", "timeout 100 sleep 100 &\necho job $!\nfalse"))
        stat = Path("/proc", re.findall(r"job (\d+)", str(failure.exception))[0], "stat")
        self.assertTrue(not stat.exists() or ") Z " in stat.read_text())


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"guides-runner: {result.testsRun - failed} passed, {failed} failed")
    sys.exit(bool(failed))
