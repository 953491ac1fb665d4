"""The editor grammars highlight one fixture identically, and the tree-sitter grammar parses every
program that the compiler parses.
"""

import ctypes
import json
import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from somac.load import load
from tests.support.paths import ROOT

TREE_SITTER = ROOT / "editors" / "tree-sitter-soma"
ZED = ROOT / "editors" / "zed"
QUERIES = {
    "neovim": TREE_SITTER / "queries",
    "helix": ROOT / "editors" / "helix",
    "zed": ZED / "languages" / "soma",
}
HELIX_NAMES = {
    "number": "constant.numeric",
    "boolean": "constant.builtin.boolean",
    "string.escape": "constant.character.escape",
}
TEXTMATE = ROOT / "editors" / "vscode" / "syntaxes" / "soma.tmLanguage.json"
FIXTURE = (Path(__file__).parent / "fixture.cell").read_text("utf-8")
COLOURS = {
    "// Each": "comment",
    "cell Shop": "keyword",
    "Shop {": "type",
    "memory {": "keyword",
    "String, Int": "type",
    "state order": "keyword",
    "on buy": "keyword",
    "buy(item": "function",
    "if len": "keyword",
    "len(item)": "function",
    "> 3": "operator",
    "3 {": "number",
    '"paid"': "string",
    "let state": "keyword",
    "5min": "number",
    "\\n": "string.escape",
    "every 1d": "keyword",
    "const LIMITS": "keyword",
    "...{": "operator",
    'test "limits"': "keyword",
    "max_length(": "function",
    "Patch<": "type",
    "type Many": "keyword",
    "listed<": "function",
    '"end"': "string",
    "?.key": "operator",
    "{{none": "string.escape",
    "true }": "boolean",
}
"""Maps text in the fixture to the expected highlight of its first word."""


# --- TextMate ------------------------------------------------------------------------------------

SCOPES = {
    "comment": "comment",
    "keyword": "storage|keyword.control",
    "type": "entity.name.type|support.type",
    "function": "entity.name.function",
    "operator": "keyword.operator",
    "number": "constant.numeric",
    "string": "string",
    "string.escape": "constant.character.escape",
    "boolean": "constant.language",
}


class TextMate:
    """A minimal TextMate engine that assigns one scope to each character."""

    def __init__(self, grammar: dict[str, Any]) -> None:
        self.repository = grammar["repository"]
        self.patterns = grammar["patterns"]

    def rules(self, patterns: list[Any]) -> Iterator[dict[str, Any]]:
        for pattern in patterns:
            if "include" in pattern:
                yield from self.rules(self.repository[pattern["include"][1:]]["patterns"])
            else:
                yield pattern

    def scopes(self, text: str) -> list[str]:
        found = [""] * len(text)
        self.paint(text, 0, self.patterns, "", found)
        return found

    def paint(self, text: str, at: int, patterns: list[Any], end: str, found: list[str]) -> int:
        """Assign scopes until `end` matches. The earliest match wins, then the first rule."""
        rules = list(self.rules(patterns))
        while at < len(text):
            tries = [
                (match.start(), number, match)
                for number, rule in enumerate(rules)
                if (match := re.compile(rule.get("match") or rule["begin"], re.M).search(text, at))
            ]
            stop = re.compile(end, re.M).search(text, at) if end else None
            best = min(tries, default=None, key=lambda one: one[:2])
            if stop is not None and (best is None or stop.start() <= best[0]):
                return stop.end()
            if best is None:
                return len(text)
            start, number, match = best
            rule = rules[number]
            after = match.end()
            if "begin" in rule:
                after = self.paint(text, after, rule.get("patterns", []), rule["end"], found)
            for place in range(start, after):
                found[place] = found[place] or rule.get("name", "")
            for group, capture in rule.get("captures", {}).items():
                for place in range(*match.span(int(group))):
                    found[place] = capture["name"]
            at = max(after, at + 1)
        return at


@pytest.mark.parametrize(("place", "colour"), COLOURS.items())
def test_textmate(place: str, colour: str) -> None:
    scopes = TextMate(json.loads(TEXTMATE.read_text("utf-8"))).scopes(FIXTURE)
    assert FIXTURE.count(place) == 1
    assert re.match(SCOPES[colour], scopes[FIXTURE.index(place)])


# --- tree-sitter ---------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def language(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """Compile the generated parser as editors do."""
    compiler = shutil.which("cc")
    if compiler is None:
        pytest.skip("no C compiler")
    tree_sitter = pytest.importorskip("tree_sitter")
    library = tmp_path_factory.mktemp("grammar") / "soma.so"
    source = TREE_SITTER / "src"
    command = [compiler, "-shared", "-fPIC", "-O1", f"-I{source}", source / "parser.c"]
    subprocess.run([*command, "-o", library], check=True)
    make = ctypes.CDLL(str(library)).tree_sitter_soma
    make.restype = ctypes.c_void_p
    new_capsule = ctypes.pythonapi.PyCapsule_New
    new_capsule.restype = ctypes.py_object
    new_capsule.argtypes = (ctypes.c_void_p, ctypes.c_char_p, ctypes.c_void_p)
    return tree_sitter.Language(new_capsule(make(), b"tree_sitter.Language", None))


@pytest.mark.slow
@pytest.mark.parametrize("editor", QUERIES)
def test_tree_sitter(language: Any, editor: str) -> None:
    from tree_sitter import Parser, Query, QueryCursor

    text = FIXTURE.encode()
    tree = Parser(language).parse(text)
    query = Query(language, (QUERIES[editor] / "highlights.scm").read_text("utf-8"))
    colours = [""] * len(text)
    matches = sorted(QueryCursor(query).matches(tree.root_node), key=lambda match: match[0])
    for _, captures in matches:  # the last matching pattern wins
        for name, nodes in captures.items():
            for node in nodes:
                for place in range(node.start_byte, node.end_byte):
                    colours[place] = name
    found = {place: colours[FIXTURE.index(place)].removesuffix(".call") for place in COLOURS}
    names = HELIX_NAMES if editor == "helix" else {}
    assert found == {place: names.get(colour, colour) for place, colour in COLOURS.items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("editor", "understood"),
    [("neovim", {"indent.begin", "indent.branch", "indent.end"}), ("helix", {"indent", "outdent"})],
)
def test_indents(language: Any, editor: str, understood: set[str]) -> None:
    """Each editor has its own capture names and silently ignores others."""
    from tree_sitter import Parser, Query, QueryCursor

    query = Query(language, (QUERIES[editor] / "indents.scm").read_text("utf-8"))
    tree = Parser(language).parse(FIXTURE.encode())
    assert QueryCursor(query).captures(tree.root_node).keys() == understood


@pytest.mark.slow
def test_zed(language: Any) -> None:
    """The Zed extension uses this repository's grammar, and its queries match it."""
    from tree_sitter import Parser, Query, QueryCursor

    about = tomllib.loads((ZED / "extension.toml").read_text("utf-8"))
    settings = tomllib.loads((ZED / "languages" / "soma" / "config.toml").read_text("utf-8"))
    assert ROOT / about["grammars"][settings["grammar"]]["path"] == TREE_SITTER
    assert about["language_servers"]["soma"]["languages"] == [settings["name"]]
    tree = Parser(language).parse(FIXTURE.encode())
    found = {}
    for path in (ZED / "languages" / "soma").glob("*.scm"):
        query = Query(language, path.read_text("utf-8"))
        found[path.stem] = QueryCursor(query).captures(tree.root_node)
    assert {"highlights", "indents", "brackets", "outline"} == found.keys()
    assert all(found.values())
    names = [node.text.decode() for node in found["outline"]["name"]]
    assert {"Shop", "order", "buy"} <= set(names)


@pytest.mark.slow
def test_tree_sitter_parses_every_program(language: Any) -> None:
    from tree_sitter import Parser

    parser = Parser(language)
    folders = [ROOT / "examples", ROOT / "somac" / "starters", ROOT / "tests"]
    paths = [path for folder in folders for path in folder.rglob("*.cell")]
    broken = [path for path in paths if parser.parse(path.read_bytes()).root_node.has_error]
    assert len(paths) > 500
    assert not [str(path) for path in broken if load(path).program is not None]
