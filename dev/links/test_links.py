"""Tests of the checks of mentions, of the navigation, of release names and of remarks on the past."""

from __future__ import annotations

import unittest

import present
import release_names
import summary
from mentions import anchors, fault, mentions

FILES = {
    "docs/guides/backup.md": "# Back up\n\n## The `--verify` flag\n\n```sh\n# Comment\n```\n",
    "docs/decisions/0019-leases.md": "# Leases\n",
    "cli/README.md": "# Install\n",
}


def faults(text: str, source: str = "cli/src/main.rs") -> list[str]:
    found = mentions(text, is_markdown=source.endswith(".md"))
    return [f"{mention.line}: {fault(mention, source, FILES)}" for mention in found if fault(mention, source, FILES)]


class Mentions(unittest.TestCase):
    def test_existing_places_pass(self) -> None:
        for text in (
            "See docs/guides/backup.md, or docs/guides/backup.html.",
            "`docs/guides/backup.md#the---verify-flag` and README.md#install",
            'include_str!("../../docs/guides/backup.md")',
            "Decision 0019 in `docs/decisions/`. See docs/decisions/0019.",
            'format!("{}/../docs/guides/{page}.md") docs/guides/*.md "$staging/README.md"',
            "https://example.com/docs/other.md",
        ):
            self.assertEqual(faults(text), [], text)

    def test_missing_pages_and_folders_fail(self) -> None:
        self.assertEqual(faults("\n# see docs/backup.md"), ["2: there is no docs/backup.md"])
        self.assertEqual(faults("see restore.md"), ["1: there is no restore.md"])
        self.assertEqual(faults("see server/README.md"), ["1: there is no server/README.md"])
        self.assertEqual(faults('"{}/../docs/sql/{page}.md"'), ["1: there is no docs/sql"])
        self.assertEqual(faults('join(ROOT, "docs", "backup.md")'), ["1: there is no docs/backup.md"])

    def test_a_comment_in_a_code_block_is_no_anchor(self) -> None:
        self.assertEqual(faults("docs/guides/backup.md#comment"), ["1: docs/guides/backup.md has no anchor #comment"])

    def test_headings_are_found_across_lines_in_each_language(self) -> None:
        for text in (
            'see \\"{}\\" in \\\n    docs/guides/backup.md',
            '/// "{}" in\n/// `docs/guides/backup.md`',
            '# "{}"\n  # of docs/guides/backup.md',
            '%% "{}" in\n%% docs/guides/backup.md',
            "'see \"{}\" in '\n    'docs/guides/backup.md'",
        ):
            self.assertEqual(faults(text.format("Back up")), [], text)
            self.assertEqual(faults(text.format("Back")), ['1: docs/guides/backup.md has no heading "Back"'], text)

    def test_each_decision_of_a_list_is_checked(self) -> None:
        missing = ["1: there is no decision 0020", "1: there is no decision 0021"]
        self.assertEqual(faults("// Decisions\n// 0019, 0020 and 0021"), missing)
        self.assertEqual(faults("docs/decisions/0020"), missing[:1])

    def test_markdown_is_checked_outside_its_link_targets(self) -> None:
        self.assertEqual(faults("[`docs/old.md`](gone.md)", "README.md"), ["1: there is no docs/old.md"])

    def test_repeated_headings_are_numbered(self) -> None:
        self.assertEqual(anchors("# A b\n## A b\n## [C](x.md), d\n"), ["a-b", "a-b-1", "c-d"])


class Navigation(unittest.TestCase):
    def faults(self, *lines: str) -> list[str]:
        text = "\n".join(line if line.startswith("#") else f"- [Title]({line})" for line in lines)
        return list(summary.faults(text, ["a/x/1.md", "a/x/2.md", "a/y/1.md", "b/1.md", "decisions/0001-x.md"]))

    def test_folders_in_their_sections_pass(self) -> None:
        self.assertEqual(self.faults("# A", "a/x/1.md", "../README.md", "a/x/2.md", "a/y/1.md", "# B", "b/1.md"), [])

    def test_a_missing_page_fails(self) -> None:
        self.assertEqual(self.faults("# A", "a/x/1.md", "a/x/2.md", "a/y/1.md"), ["b/1.md must be listed once"])

    def test_a_page_apart_from_its_folder_fails(self) -> None:
        apart = ["a/x/2.md is apart from the other pages of a/x"]
        self.assertEqual(self.faults("# A", "a/x/1.md", "a/y/1.md", "a/x/2.md", "# B", "b/1.md"), apart)
        self.assertEqual(self.faults("# A", "a/y/1.md", "a/x/1.md", "# B", "a/x/2.md", "b/1.md"), apart)

    def test_a_folder_in_the_section_of_another_fails(self) -> None:
        found = self.faults("# A", "a/x/1.md", "a/x/2.md", "a/y/1.md", "b/1.md")
        self.assertEqual(found, ['b/1.md is in "A", the section of a'])


class ReleaseNames(unittest.TestCase):
    TABLE = "| Name | Commit |\n| --- | --- |\n| 0.1 | `abc12345` |\n"

    def lines(self, name: str, text: str) -> list[int]:
        commits = release_names.released_commits("# Oldest first.\nreleases=(abc12345 def6789)\n")
        return [int(message.split(":")[1]) for message in release_names.faults({name: text}, commits)]

    def test_only_the_table_of_names_may_have_commits(self) -> None:
        self.assertEqual(self.lines(release_names.NAMES_PAGE, f"{self.TABLE}\ndef6789\n\n{self.TABLE}"), [5, 9])
        self.assertEqual(self.lines("cli/README.md", self.TABLE), [3])

    def test_any_length_of_a_released_commit_fails(self) -> None:
        self.assertEqual(self.lines("docs/guides/backup.md", "(abc1234)\n`def6789ab`\n1f3a9c2e"), [1, 2])

    def test_pages_for_contributors_and_code_may_have_commits(self) -> None:
        self.assertEqual(self.lines("docs/development/releasing.md", "abc12345"), [])
        self.assertEqual(self.lines("cli/src/main.rs", "abc12345"), [])


class Present(unittest.TestCase):
    def lines(self, text: str, name: str = "docs/reference/page.md") -> list[int]:
        files = {
            ".gitattributes": "docs/reference/flags.md linguist-generated\n",
            "docs/compatibility/releases/0.6-views.md": "",
            "docs/compatibility/releases/1.0.md": "",
        }
        return [int(message.split(":")[1]) for message in present.faults({**files, name: text})]

    def test_releases_fail(self) -> None:
        text = "```\n```\nSince 1.0.\nIn 0.6.0, too."
        self.assertEqual(self.lines(text), [3, 4])

    def test_links_code_and_amounts_pass(self) -> None:
        for text in ("[In 1.0](1.0.md)", "`1.0`", "```sql\nSELECT 1.0\n```", "0.6 s, 11.0, 1.05"):
            self.assertEqual(self.lines(text), [], text)

    def test_generated_pages_and_other_folders_pass(self) -> None:
        self.assertEqual(self.lines("1.0", "docs/reference/flags.md"), [])
        self.assertEqual(self.lines("1.0", "docs/guides/page.md"), [])


if __name__ == "__main__":
    unittest.main()
