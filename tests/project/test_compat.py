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
