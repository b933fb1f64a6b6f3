"""Generates the Python API reference with pdoc: `python_api.py OUTPUT`.

pdoc imports the package that it documents. It gets a copy in which the stubs are modules, so no extension is built.
"""

from __future__ import annotations

import ast
import importlib
import re
import sys
import tempfile
import types
import typing
from pathlib import Path

import pdoc
import pdoc.render

PACKAGE = Path(__file__).resolve().parents[2] / "bindings-python/python/hstreamdb"
#: `_options` lists the keywords behind `**options`.
SUBMODULES = ["sync", "errors", "reports", "resources", "testing", "arrow", "frames", "progress", "_options"]
#: The start of the package's page. Its other names follow.
FIRST = [
    "connect",
    "Client",
    "Producer",
    "Consumer",
    "ReceivedRecord",
    "ReceivedBatch",
    "Reader",
    "QueryResult",
    "Rows",
]
#: Type checkers accept this option, which has no effect.
UNLISTED_OPTION = re.compile(r"^    edition: .*\n", re.MULTILINE)
T = typing.TypeVar("T")


class Unpack(typing.Generic[T]):
    """Replaces `typing.Unpack`, which Python prints as an asterisk and a class."""

    __module__ = "typing"


def with_attribute_docstrings(source: str) -> ast.Module:
    """Parses a module. pdoc ignores a `#:` comment before an attribute, so it becomes a string after it."""
    lines = source.splitlines()
    module = ast.parse(source)
    for scope in [module, *(node for node in ast.walk(module) if isinstance(node, ast.ClassDef))]:
        body: list[ast.stmt] = []
        for node in scope.body:
            body.append(node)
            first = last = node.lineno - 1
            while first > 0 and lines[first - 1].lstrip().startswith("#:"):
                first -= 1
            if first < last and isinstance(node, (ast.Assign, ast.AnnAssign)):
                body.append(ast.Expr(ast.Constant("\n".join(line.lstrip()[3:] for line in lines[first:last]))))
        scope.body = body
    return module


def keep_documented_overloads(scope: ast.Module | ast.ClassDef) -> None:
    """Reduces the overloads of each function to the first one with a docstring, or else the first one."""
    overloads: dict[str, list[ast.FunctionDef | ast.AsyncFunctionDef]] = {}
    for node in scope.body:
        if isinstance(node, ast.ClassDef):
            keep_documented_overloads(node)
        elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            others = [decorator for decorator in node.decorator_list if ast.unparse(decorator) != "overload"]
            if others != node.decorator_list:
                node.decorator_list = others
                overloads.setdefault(node.name, []).append(node)
    for functions in overloads.values():
        kept = next(filter(ast.get_docstring, functions), functions[0])
        scope.body = [node for node in scope.body if node is kept or node not in functions]


def importable(stub: ast.Module) -> str:
    """Turns a stub into a module. Its imports from the package are circular, so they go into the string `_DEFERRED`.

    The aliases that may need those imports go there too.
    """
    keep_documented_overloads(stub)
    body = [stub.body.pop(0)] if ast.get_docstring(stub) else []
    body += ast.parse("from __future__ import annotations").body
    deferred: list[ast.stmt] = []
    for node in stub.body:
        value = ast.unparse(node.value) if isinstance(node, ast.Assign) else ""
        if value.startswith("TypeVar("):
            # Without the default, which can be an alias.
            body += ast.parse(re.sub(r", default=.*", ")", ast.unparse(node))).body
        elif isinstance(node, ast.ImportFrom) and node.level and node.module != "_calls":
            deferred.append(node)
        else:
            (deferred if value and not value.startswith("Literal[") else body).append(node)
    later = "\n".join(map(ast.unparse, deferred))
    return "\n".join([ast.unparse(ast.Module(body, [])), f"_DEFERRED = {later!r}"])


def copy_package(folder: Path) -> None:
    for path in [*PACKAGE.rglob("*.py"), *PACKAGE.rglob("*.pyi")]:
        source = UNLISTED_OPTION.sub("", path.read_text(encoding="utf-8"))
        module = with_attribute_docstrings(source)
        text = importable(module) if path.suffix == ".pyi" else ast.unparse(module)
        text = re.sub(r":(?:class|func|meth|mod):`", "`", text)
        copy = (folder / path.relative_to(PACKAGE)).with_suffix(".py")
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_text(text, encoding="utf-8")
    with (folder / "_native.py").open("a") as native:
        native.write("\n__version__ = ''\n")
    # They add or wrap methods that the stub has already, with more precise types.
    for name in ("_handlers.py", "_coroutine_methods.py"):
        (folder / name).write_text("")


class OptionalDependency(types.ModuleType):
    """Stands in for a package that is not installed. Each of its names is a class that takes any arguments."""

    def __getattr__(self, name: str) -> type:
        if name.startswith("_"):
            raise AttributeError(name)
        return type(name, (), {"__module__": self.__name__, "__init__": lambda *args, **kwargs: None})


def import_copy() -> types.ModuleType:
    extensions = sys.modules["typing_extensions"] = types.ModuleType("typing_extensions")
    vars(extensions).update({name: getattr(typing, name) for name in typing.__all__}, Unpack=Unpack)
    vars(extensions).update(disjoint_base=lambda cls: cls)
    for name in ("pandas", "pyarrow"):
        sys.modules[name] = OptionalDependency(name)
    for stub in ("_native", "_options", "_calls"):
        module = importlib.import_module(f"hstreamdb.{stub}")
        exec(module._DEFERRED, vars(module))
    return sys.modules["hstreamdb"]


def arrange(package: typing.Any) -> None:
    """Puts the main classes first, and leaves errors and results to the pages of their modules."""
    elsewhere = [*package.errors.__all__, *package.reports.__all__, *package.resources.__all__, "__version__"]
    upstream = package._upstream.__all__
    others = [name for name in package.__all__ if name not in FIRST + elsewhere + upstream]
    package.__all__ = FIRST + others + upstream + SUBMODULES
    # pdoc lists only the names in a module's dictionary.
    vars(package).update({name: getattr(package, name) for name in upstream})
    for name in SUBMODULES:
        importlib.import_module(f"hstreamdb.{name}")
    package.sync.__all__.sort(key=lambda name: [*FIRST, name.replace("Sync", "")].index(name.replace("Sync", "")))

    # pdoc omits the members of a private base class.
    for derived in (package.Client, package.sync.SyncClient, package.Stream, package.Subscription):
        base = derived.__base__
        derived.__annotations__ = {**vars(base).get("__annotations__", {}), **vars(derived).get("__annotations__", {})}
        for name, member in vars(base).items():
            if not name.startswith("_") and name not in vars(derived):
                setattr(derived, name, member)


def tidy(html: str) -> str:
    """Removes the docstrings that Python gives every named tuple, and shows a stub's defaults as the stub does."""
    html = re.sub(r"<p>(Alias for field number \d+|Create new instance of .*)</p>", "", html)
    return html.replace(">Ellipsis<", ">...<")


def main(output: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        copy_package(Path(folder, "hstreamdb"))
        sys.path.insert(0, folder)
        arrange(import_copy())
        pdoc.render.configure(docformat="markdown", show_source=False)
        pdoc.pdoc("hstreamdb", output_directory=output)
    for page in output.rglob("*.html"):
        page.write_text(tidy(page.read_text(encoding="utf-8")), encoding="utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
