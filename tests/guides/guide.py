"""Parses a guide or the example of a reference page into steps, and finds the code that no test would run."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Iterator

from pages import Block, blocks

LANGUAGES = ("python", "js", "rust", "erlang")
SKELETON_MARK = "Your code goes here"

_RUNNABLE = (*LANGUAGES, "sh", "sql")
_OTHER_SPELLINGS = ("bash", "shell", "console", "py", "javascript", "mjs", "ts", "typescript", "rs", "erl", "elixir")
_NEEDS = ("postgresql", "no server", "PyPI")
_MARKS = ("whole program", "runs until stopped", "eventually", "fails", "output of the running program")


@dataclass(frozen=True)
class Comment:
    line: int
    name: str
    value: str


@dataclass
class Step:
    """One block, a group of blocks in several languages, or a comment that acts."""

    line: int
    #: `program`, `sh`, `sql`, `save`, `stop`, or `output` for more output of the running program.
    kind: str
    text: str = ""
    blocks: dict[str, Block] = field(default_factory=dict)
    marks: set[str] = field(default_factory=set)
    file: str = ""
    expected: str | None = None

    @property
    def code(self) -> str:
        return self.text + "".join(block.text for block in self.blocks.values())

    def is_fragment(self, language: str) -> bool:
        """Whether the step has a block in the language that goes into the skeleton."""
        text = self.blocks[language].text if language in self.blocks else "#!"
        return "whole program" not in self.marks and not text.startswith("#!") and SKELETON_MARK not in text


@dataclass
class Guide:
    page: str
    steps: list[Step] = field(default_factory=list)
    needs: set[str] = field(default_factory=set)
    only: tuple[str, ...] = ()
    #: The command that runs the `sql` blocks.
    #: Breaches of the conventions, each with its line. A guide that has any is not run.
    faults: list[tuple[int, str]] = field(default_factory=list)

    @property
    def is_reference(self) -> bool:
        return self.page.startswith("docs/reference/")

    @property
    def languages(self) -> list[str]:
        return [language for language in LANGUAGES if any(language in step.blocks for step in self.steps)]


def _last_line(block: Block) -> int:
    return block.line + block.text.count("\n") + 1


def _parts(root: Path, page: str, text: str) -> list[Comment | list[Block]]:
    """The comments and the groups of blocks, in page order."""
    lines = text.splitlines()
    groups: list[list[Block]] = []
    for block in blocks(root, page):
        group = groups[-1] if groups else []
        languages = [member.language for member in (*group, block)]
        is_adjacent = group and not "".join(lines[_last_line(group[-1]) : block.line - 1]).strip()
        if is_adjacent and set(languages) <= set(LANGUAGES) and len(set(languages)) == len(languages):
            group.append(block)
        else:
            groups.append([block])
    parts: dict[int, Comment | list[Block]] = {group[0].line: group for group in groups}
    for found in re.finditer(r"^ *<!--(.*?)-->", text, re.DOTALL | re.MULTILINE):
        line = text.count("\n", 0, found.start()) + 1
        if not any(group[0].line < line < _last_line(group[-1]) for group in groups):
            name, _, value = found[1].partition(":")
            parts[line] = Comment(line, name.strip(), value.strip())
    return [parts[line] for line in sorted(parts)]


def _of_example(parts: list[Comment | list[Block]], text: str) -> Iterator[Comment | list[Block]]:
    """The parts below the heading "Example", and the comments that concern the whole page."""
    section = re.search(r"^## Example$.*?(?=^## |\Z)", text, re.DOTALL | re.MULTILINE)
    first, last = (text.count("\n", 0, offset) + 1 for offset in section.span()) if section else (0, 0)
    for part in parts:
        line = part.line if isinstance(part, Comment) else part[0].line
        if first <= line <= last or (isinstance(part, Comment) and part.name in ("needs", "only")):
            yield part


def _steps(group: list[Block], marks: set[str]) -> Iterator[Step]:
    first = group[0]
    if first.file is not None and len(group) == 1:
        yield Step(first.line, "save", first.text, file=first.file)
        if first.command is not None:
            yield Step(first.line, "sh", re.sub(r"(env|\.setup/python)/bin/", "", first.command), marks=marks)
    elif first.language in LANGUAGES:
        yield Step(first.line, "program", blocks={block.language: block for block in group}, marks=marks)
    elif first.language in _RUNNABLE:
        yield Step(first.line, first.language, first.text, marks=marks)
    elif "output of the running program" in marks:
        yield Step(first.line, "output", expected=first.text)


def _take_comment(guide: Guide, comment: Comment, marks: set[str]) -> None:
    needs = {need.strip() for need in comment.value.split(",")}
    if comment.name == "test" and comment.value:
        guide.steps.append(Step(comment.line, "sh", comment.value))
    elif comment.name == "stop":
        guide.steps.append(Step(comment.line, "stop"))
    elif comment.name == "needs" and needs <= set(_NEEDS):
        guide.needs |= needs
    elif comment.name == "only" and set(comment.value.split(", ")) <= set(LANGUAGES):
        guide.only = tuple(comment.value.split(", "))
    elif comment.name in _MARKS or (comment.name == "not run" and comment.value):
        marks.add(comment.name)
    else:
        guide.faults.append((comment.line, f"unknown or incomplete comment `{comment.name}`"))


def parse(root: Path, page: str) -> Guide:
    text = (root / page).read_text(encoding="utf-8")
    guide = Guide(page)
    marks: set[str] = set()
    # The step that a `text` block would belong to.
    printing: Step | None = None
    saved: list[Block] = []
    parts = _parts(root, page, text)
    for part in _of_example(parts, text) if guide.is_reference else parts:
        if isinstance(part, Comment):
            _take_comment(guide, part, marks)
            continue
        first, steps = part[0], list(_steps(part, marks))
        # dev/manual runs the commands of the README, which build and install.
        if "not run" in marks or (page == "README.md" and first.language == "sh"):
            printing = Step(first.line, first.language)
        elif steps:
            guide.steps += steps
            printing = steps[-1] if steps[-1].kind in ("program", "sh", "sql") else None
            saved += [first] if steps[-1].kind == "save" and first.language in _RUNNABLE else []
        elif first.language == "text" and printing is not None:
            printing.expected, printing = first.text, None
        elif first.language in ("text", ""):
            guide.faults.append((first.line, "this block is not the `text` output of a step; mark it `not run`"))
        elif first.language in _OTHER_SPELLINGS:
            guide.faults.append((first.line, f"`{first.language}` is not run; use one of {', '.join(_RUNNABLE)}"))
        if "/guides/clients/" in f"/{page}" and first.language in LANGUAGES:
            wanted = guide.only or LANGUAGES
            if tuple(block.language for block in part) != wanted:
                guide.faults.append((first.line, f"this group must have the blocks {', '.join(wanted)}, in order"))
        marks = set()
    if marks:
        guide.faults.append((text.count("\n"), f"no block follows `{', '.join(sorted(marks))}`"))
    guide.faults += [*_unreached(guide, saved), *_other_hosts(guide)]
    return guide


def _other_hosts(guide: Guide) -> Iterator[tuple[int, str]]:
    for step in guide.steps:
        for host in re.findall(r"\b(?:hstreams?|nats|https?|postgres(?:ql)?)://(?:[^\s/@]+@)?([\w.-]+)", step.code):
            if host not in ("127.0.0.1", "localhost"):
                yield step.line, f"a step must not reach {host}; use 127.0.0.1, or mark the block `not run`"


def _unreached(guide: Guide, saved: list[Block]) -> Iterator[tuple[int, str]]:
    for block in saved:
        later = [step for step in guide.steps if step.line > block.line]
        if not any(Path(block.file or "").stem in step.code for step in later):
            yield block.line, f"no later step uses {block.file}"
    fragments = [step for step in guide.steps if any(map(step.is_fragment, LANGUAGES))]
    for step, following in zip(fragments, fragments[1:]):
        if step.marks & {"runs until stopped", "fails"}:
            yield following.line, f"the program does not get past line {step.line}"
    for step in guide.steps:
        if "eventually" in step.marks and (step in fragments or step.expected is None):
            yield step.line, "`eventually` needs expected output, and a `sh` or `sql` block or a whole program"
