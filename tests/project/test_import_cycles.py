"""The modules form no import cycle, counting lazy imports."""

import ast
from graphlib import CycleError, TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import pytest

from tests.project.source_nodes import nodes_of
from tests.support.paths import ROOT


def import_graph(package: Path) -> dict[str, set[str]]:
    paths = {
        ".".join(path.relative_to(package.parent).with_suffix("").parts): path
        for path in package.rglob("*.py")
    }
    modules = {name.removesuffix(".__init__") for name in paths}
    graph = {}
    for name, path in paths.items():
        imported = set()
        for node in nodes_of(path):
            if isinstance(node, ast.Import):
                imported |= {alias.name for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                base = resolve_name("." * node.level + (node.module or ""), name.rpartition(".")[0])
                members = (f"{base}.{alias.name}" for alias in node.names)
                imported |= {member if member in modules else base for member in members}
        graph[name.removesuffix(".__init__")] = imported & modules
    return graph


@pytest.mark.slow
@pytest.mark.parametrize(
    ("importer", "imported"),
    [("somac.load", "somac.frontend.nodes"), ("somart.core.parts", "somart.core.errors")],
)
def test_a_package_has_no_import_cycle(importer, imported):
    graph = import_graph(ROOT / importer.partition(".")[0])
    assert imported in graph[importer]
    TopologicalSorter(graph).prepare()  # a CycleError lists the modules


@pytest.mark.parametrize("hidden", ["lazy from .a import A", "def f():\n    from . import a"])
def test_a_hidden_import_counts(tmp_path, hidden):
    package = tmp_path / "package"
    package.mkdir()
    (package / "a.py").write_text("from .b import f")
    (package / "b.py").write_text(hidden)
    with pytest.raises(CycleError):
        TopologicalSorter(import_graph(package)).prepare()
