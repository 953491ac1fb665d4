"""Module names of released versions stay importable."""

import importlib

import pytest

import somac.compat
import somart.compat

ALIASES = [
    (f"{package}.{old}", f"{package}.{new}")
    for package, table in (("somac", somac.compat), ("somart", somart.compat))
    for old, new in table.MOVED_MODULES.items()
]


@pytest.mark.parametrize(("old", "new"), ALIASES)
def test_an_old_name_imports_the_same_module(old, new):
    assert importlib.import_module(old) is importlib.import_module(new)
    assert importlib.import_module(old).__name__ == new


def test_emitted_tests_of_earlier_versions_find_their_imports():
    from somac.cli.replicating import settle
    from somac.cli.walking import built, walk
    from somac.explore.again import broken_after

    assert all(map(callable, (settle, built, walk, broken_after)))


@pytest.mark.parametrize("old", ["executor.enforced_rules", "std.native", "node.options"])
def test_a_module_inside_a_moved_package_is_not_loaded_twice(old):
    """Packages of earlier versions that were built with `--runtime shared` import such modules."""
    assert importlib.import_module(f"somart.{old}") is importlib.import_module(f"somart.core.{old}")


def test_a_missing_module_inside_a_moved_package_is_reported_by_its_old_name():
    with pytest.raises(ModuleNotFoundError, match=r"'somart\.executor\.nothing'"):
        importlib.import_module("somart.executor.nothing")
