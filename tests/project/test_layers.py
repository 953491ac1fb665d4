"""Import layering. pyproject.toml has the same rules for import-linter."""

import ast
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.project.source_nodes import nodes_of
from tests.support.paths import ROOT

# Each may import only those before it.
LAYERS = ["frontend", "resolve", "check", "codegen", "verify", "cli"]


@cache
def imports(path: Path, package: str) -> list[str]:
    """The absolute names that a file imports, also lazily."""
    return list(_imports(path, package))


def _imports(path: Path, package: str) -> Iterator[str]:
    here = [package, *path.relative_to(ROOT / package).with_suffix("").parts]
    for node in nodes_of(path):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.level == 0:
            yield node.module or ""
        elif isinstance(node, ast.ImportFrom):
            base = here[: -node.level]
            module = ".".join([*base, *([node.module] if node.module else [])])
            yield from (f"{module}.{alias.name}" for alias in node.names)


def files(package: str) -> list[Path]:
    return sorted((ROOT / package).rglob("*.py"))


@pytest.mark.slow
def test_the_runtime_imports_itself_only_relatively() -> None:
    """It is vendored into packages under another name."""
    absolute = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for path in files("somart")
        for node in nodes_of(path)
        if (isinstance(node, ast.Import) and any(a.name.startswith("som") for a in node.names))
        or (isinstance(node, ast.ImportFrom) and node.level == 0 and "som" in (node.module or ""))
    ]
    assert not absolute


@pytest.mark.slow
def test_the_runtime_does_not_import_the_compiler() -> None:
    found = [(p, name) for p in files("somart") for name in imports(p, "somart")]
    assert not [(p, name) for p, name in found if name.startswith("somac")]


@pytest.mark.parametrize("layer", LAYERS)
def test_a_layer_imports_only_those_below(layer: str) -> None:
    above = {f"somac.{name}" for name in LAYERS[LAYERS.index(layer) + 1 :]}
    wrong = [
        (path.relative_to(ROOT).as_posix(), name)
        for path in sorted((ROOT / "somac" / layer).rglob("*.py"))
        for name in imports(path, "somac")
        if any(name == upper or name.startswith(f"{upper}.") for upper in above)
    ]
    assert not wrong


@pytest.mark.slow
@pytest.mark.parametrize(
    ("library", "allowed"),
    [
        ("parsimonious", "somac/frontend/parser"),
        ("typer", "somac/cli/"),
        ("rich", "somac/cli/"),
        ("black", "somac/codegen/package"),
        ("jinja2", "somac/codegen/python/templates"),
    ],
)
def test_each_library_is_imported_in_one_place(library: str, allowed: str) -> None:
    users = [
        path.relative_to(ROOT).as_posix()
        for package in ("somac", "somart")
        for path in files(package)
        if any(name.split(".")[0] == library for name in imports(path, package))
    ]
    assert all(user.startswith(allowed) for user in users), users


def modules_after(command: list[str]) -> set[str]:
    """The modules that a command has imported by the time it is done."""
    script = (
        "import sys\nfrom somac.cli import run_command\n"
        f"code = run_command({command!r})\n"
        "print('modules', *sorted(sys.modules), file=sys.stderr)\nsys.exit(code)"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, timeout=60, cwd=ROOT
    )
    assert done.returncode == 0, done.stderr
    return set(done.stderr.splitlines()[-1].split()[1:])


@pytest.mark.slow
def test_check_imports_only_what_checking_needs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path))
    loaded = modules_after(["check", "examples/pricing/app.cell"])
    assert not loaded & {"jinja2", "black", "trio", "typer", "rich", "apsw"}
    loaded = {name for name in loaded if not name.startswith("somart.core.values.")}  # the scalars
    assert {name for name in loaded if name.startswith("somart")} == {
        "somart",
        "somart.core",
        "somart.core.base",
        "somart.core.base.byte_sizes",
        "somart.core.base.debugging",
        "somart.core.base.generated_modules",  # the constructors of syntax nodes
        "somart.core.base.graphs",
        "somart.core.base.lazy_dataclass",
        "somart.core.base.lazy_pattern",
        "somart.core.base.limits",
        "somart.core.base.log_escaping",
        "somart.core.base.pacing",
        "somart.core.base.process_exit",
        "somart.core.base.secret_text",
        "somart.core.base.source_digests",
        "somart.core.base.standard_streams",
        "somart.core.base.system",
        "somart.core.base.text_decoding",
        "somart.core.base.thread_stacks",
        "somart.core.base.units",
        "somart.core.base.version",
        "somart.core.errors",
        "somart.core.model",
        "somart.core.model.http_options",
        "somart.core.model.index_spec",
        "somart.core.model.page_handlers",
        "somart.core.model.parameter_sources",
        "somart.core.model.path_template",
        "somart.core.model.query",
        "somart.core.model.query_joins",
        "somart.core.model.query_plan",
        "somart.core.model.rate_limits",
        "somart.core.model.row_expression",
        "somart.core.model.stored_types",
        "somart.core.model.wire_form",
        "somart.core.model.workflow_spec",
        "somart.core.values",
        "somart.operator_commands",
        "somart.operator_commands.terminal",
    }


@pytest.mark.slow
def test_run_does_not_import_the_formatter() -> None:
    loaded = modules_after(["test", "tests/programs/inventory/app.cell"])
    assert not loaded & {"black", "rich"}
