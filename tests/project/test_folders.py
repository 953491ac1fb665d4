"""Source folders stay small, and their docstrings lead a reader through them."""

import ast
import re
import tomllib

import pytest

from tests.support.paths import ROOT

MOST_MODULES = 40
PACKAGES = sorted(
    path.parent for name in ("somac", "somart") for path in (ROOT / name).rglob("__init__.py")
)


def docstring_of(folder):
    return ast.get_docstring(ast.parse((folder / "__init__.py").read_text("utf-8"))) or ""


def contract_of(folder):
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
    name = ".".join(folder.relative_to(ROOT).parts)
    contracts = settings["tool"]["importlinter"]["contracts"]
    (contract,) = [contract for contract in contracts if contract.get("containers") == [name]]
    return contract


LAYERED = [folder for folder in PACKAGES if "Reading order" in docstring_of(folder)]


def test_no_folder_has_too_many_modules():
    assert [folder for folder in PACKAGES if len(list(folder.glob("*.py"))) > MOST_MODULES] == []


@pytest.mark.parametrize("folder", LAYERED, ids=lambda folder: folder.name)
def test_a_reading_order_follows_the_enforced_layers(folder):
    contract = contract_of(folder)
    assert contract["exhaustive"]
    steps = re.findall(r"^\d+\. (.*?):", docstring_of(folder), re.MULTILINE)
    for step, layer in zip(steps, reversed(contract["layers"]), strict=True):
        assert set(re.findall(r"`(\w+)/?`", step)) <= set(layer.split(" : "))


def test_each_layer_names_existing_modules_to_read_first():
    layers = [folder for folder in PACKAGES if folder.parent in LAYERED]
    assert layers
    for folder in layers:
        advice = re.search(r"Read `\w+` first[^.]*", docstring_of(folder))
        assert advice, folder
        for module in re.findall(r"`(\w+)`", advice.group()):
            assert (folder / f"{module}.py").exists()
