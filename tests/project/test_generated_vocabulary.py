"""The identifiers that the generator chooses are standard terms, and say what they hold."""

import ast
import re

import pytest

from somac.codegen import generate
from somac.load import load
from somac.manifest import Manifest
from tests.support.paths import ROOT, TESTS

PACKAGES = sorted(path.parent for path in (TESTS / "golden").glob("*/app/app.cell"))
FORBIDDEN = {
    *("answer", "answers", "ask", "asked", "refuse", "refused", "refusal", "told", "hears"),
    *("arrow", "arrows", "moves", "life", "stay", "demand", "story", "stem", "mishap", "lane"),
    *("found", "one", "kept", "place", "places", "piece", "pieces", "why", "shown"),
}
MEANINGLESS = re.compile(r"(_value|_subject|_input|_argument|the_\w+|\w+_in_parts)(_\d+)?")
_NAME_FIELDS = ("id", "attr", "arg", "name", "asname")


def forbidden_in(names):
    def words(name):
        return re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower().split("_")

    return {name for name in names if FORBIDDEN.intersection(words(name))}


def identifiers(source):
    """Yield the names in a module, and the string keys of its dicts."""
    for node in ast.walk(ast.parse(source)):
        names = [getattr(node, field, None) for field in _NAME_FIELDS]
        if isinstance(node, ast.Dict):
            names += [key.value for key in node.keys if isinstance(key, ast.Constant)]
        yield from (name for name in names if isinstance(name, str))


def copied_temporaries(source):
    """Yield the statements that assign one temporary of a function to another."""
    for function in ast.walk(ast.parse(source)):
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        stored = (x for x in ast.walk(function) if isinstance(getattr(x, "ctx", None), ast.Store))
        temporaries = {x.id for x in stored if isinstance(x, ast.Name) and x.id.startswith("_")}
        for node in ast.walk(function):
            match node:
                case ast.Assign([ast.Name(target)], ast.Name(value)) | ast.AnnAssign(
                    ast.Name(target), _, ast.Name(value)
                ) if {target, value} <= temporaries:
                    yield ast.unparse(node)


def test_the_search_finds_copies():
    source = "def f(x):\n _a = x\n _b = _a\n _c: Value = _b\n y = _c"
    assert list(copied_temporaries(source)) == ["_b = _a", "_c: Value = _b"]


def test_the_search_finds_each_kind_of_name():
    source = 'from a import Arrow\nanswer = self._ask(kept=1, ok={"answers": phone})'
    assert forbidden_in(identifiers(source)) == {"Arrow", "answer", "_ask", "kept", "answers"}


def assert_standard_names(sources, modules):
    code = re.sub(r"//.*", "", "\n".join(sources))
    written_by_user = set(re.findall(r"\w+", code))
    assert modules
    names = {name for module in modules for name in identifiers(module)}
    assert forbidden_in(names - written_by_user) == set()
    assert set(filter(MEANINGLESS.fullmatch, names)) == set()
    assert [copy for module in modules for copy in copied_temporaries(module)] == []


@pytest.mark.parametrize("package", PACKAGES, ids=lambda package: package.parent.name)
def test_generated_packages(package):
    sources = [path.read_text("utf-8") for path in package.rglob("*.cell")]
    assert_standard_names(sources, [path.read_text("utf-8") for path in package.glob("*.py")])


@pytest.mark.slow
def test_the_product_starter():
    program = load(ROOT / "somac" / "starters" / "product" / "main.cell").program
    generated = generate(program, Manifest())
    modules = [module.text for module in (*generated.modules, generated.client)]
    assert_standard_names([source.text for source in generated.sources], modules)


def test_templates_of_emitted_tests():
    templates = list((ROOT / "templates" / "tests").glob("*.j2"))
    assert templates
    for template in templates:
        assigned = re.findall(r"^ *(\w+) = ", template.read_text("utf-8"), re.MULTILINE)
        assert forbidden_in(assigned) == set(), template.name
