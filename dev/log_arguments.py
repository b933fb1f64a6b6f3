"""Checks that the arguments of log macros and debug assertions have no side effects.

A disabled log level does not evaluate its arguments, and a release build does not evaluate debug assertions. They may
therefore only read values and call the functions in `PURE`. Compute any other value before the macro.
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import Iterator, NamedTuple

#: Functions without side effects, by the last part of their name.
PURE = set(
    """
    Err Ok Some ack_timeout advice as_deref as_ref as_str borrow definition display elapsed format from_millis get
    id_to_binary is_empty is_err is_none is_ok is_some len length map name ptr_eq repeat resource server stream
    subscription to_string unwrap_or unwrap_or_default url version
    """.split()
)


class Language(NamedTuple):
    #: Comments and literals.
    ignored: str
    #: A macro, up to its opening bracket.
    macro: str
    #: Syntax that has an effect without a call.
    effect: str


RUST = Language(
    ignored=r"""//[^\n]*|/\*.*?\*/|\bb?r(#*)".*?"\1|"(?:\\.|[^"\\])*"|'(?:\\.[^']*|[^'\\])'""",
    macro=r"\b(?:trace|debug|info|warn|error|event|log|(?:\w+_)?span|debug_assert(?:_eq|_ne)?)!\s*[({\[]",
    effect=r"\.\s*await\b|(?<=[\w)\]])\?|&mut\b|(?:[-+*/%|&^]|<<|>>)=|[{;]|\b(?:return|break|continue)\b",
)
ERLANG = Language(
    ignored=r"""\$\\?.|%[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'""",
    macro=r"\?LOG(?:_[A-Z]+)?\s*\(",
    effect=r"!|\breceive\b",
)
LANGUAGES = {".rs": RUST, ".erl": ERLANG, ".hrl": ERLANG, ".escript": ERLANG}


def side_effects(source: str, language: Language) -> Iterator[tuple[int, str]]:
    r"""Yields the line of the macro and the text of each possible side effect.

    >>> list(side_effects('\ninfo!("{} received", signals.next().await);', RUST))
    [(2, 'next'), (2, '.await')]
    >>> list(side_effects('debug_assert!(seen.insert(id)); warn!(left = queue.take::<u8>()?, ":)");', RUST))
    [(1, 'insert'), (1, 'take'), (1, '?')]
    >>> list(side_effects('warn!(?delay, n = all.len(), "next() {x}"); next(); // info!(next())', RUST))
    []
    >>> list(side_effects('?LOG_INFO("~p()", [$", ets:take(T, maps:get(k, M)), Pid ! stop]), next()', ERLANG))
    [(1, 'take'), (1, '!')]
    """
    code = re.sub(language.ignored, lambda found: " " + "\n" * found[0].count("\n"), source, flags=re.DOTALL)
    for macro in re.finditer(language.macro, code):
        end, depth = macro.end(), 1
        while depth:
            depth += (code[end] in "([{") - (code[end] in ")]}")
            end += 1
        arguments = code[macro.end() : end - 1]
        calls = [name for name in re.findall(r"(\w+)(?:!|::<.*?>)?\s*\(", arguments) if name not in PURE]
        for found in calls + re.findall(language.effect, arguments):
            yield code.count("\n", 0, macro.start()) + 1, found


def main() -> int:
    patterns = [f"*{suffix}" for suffix in LANGUAGES]
    listed = subprocess.check_output(["git", "ls-files", "-z", *patterns], text=True)
    failed = False
    for path in map(Path, listed.split("\0")[:-1]):
        for line, found in side_effects(path.read_text(encoding="utf-8"), LANGUAGES[path.suffix]):
            print(f"{path}:{line}: `{found}` does not run if this macro is disabled")
            failed = True
    if failed:
        print("Compute the value before the macro, or add a function without side effects to dev/log_arguments.py.")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
