"""The identifiers that the generator chooses are standard terms."""

import ast
import re

import pytest

from tests.support.paths import ROOT, TESTS

PACKAGES = sorted((TESTS / "golden").glob("*/app"))
FORBIDDEN = {
    *("answer", "answers", "ask", "asked", "refuse", "refused", "refusal", "told", "hears"),
    *("arrow", "arrows", "moves", "life", "stay", "demand", "story", "stem", "mishap", "lane"),
    *("found", "one", "kept", "place", "places", "piece", "pieces", "why", "shown"),
}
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


def test_the_search_finds_each_kind_of_name():
    source = 'from a import Arrow\nanswer = self._ask(kept=1, ok={"answers": phone})'
    assert forbidden_in(identifiers(source)) == {"Arrow", "answer", "_ask", "kept", "answers"}


@pytest.mark.parametrize("package", PACKAGES, ids=lambda package: package.parent.name)
def test_generated_packages(package):
    sources = "\n".join(path.read_text("utf-8") for path in package.rglob("*.cell"))
    code = re.sub(r"//.*", "", sources)
    written_by_user = set(re.findall(r"\w+", code))
    modules = [path.read_text("utf-8") for path in package.glob("*.py")]
    assert modules
    names = {name for module in modules for name in identifiers(module)}
    assert forbidden_in(names - written_by_user) == set()


def test_templates_of_emitted_tests():
    templates = list((ROOT / "templates" / "tests").glob("*.j2"))
    assert templates
    for template in templates:
        assigned = re.findall(r"^ *(\w+) = ", template.read_text("utf-8"), re.MULTILINE)
        assert forbidden_in(assigned) == set(), template.name
