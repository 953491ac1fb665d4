"""The rentals example: its checks, which include its translations, and its tests."""

import pytest

from tests.support.commands import call_soma
from tests.support.paths import ROOT

pytestmark = pytest.mark.slow

FOLDER = ROOT / "examples/rentals"


@pytest.mark.parametrize("command", ["check --strict", "test", "access --check"])
def test_the_command_succeeds(tmp_path, monkeypatch, command):
    monkeypatch.chdir(tmp_path)
    call_soma(*command.split(), FOLDER / "main.cell").check()


def test_the_sources_are_formatted():
    call_soma("fmt", "--check", FOLDER).check()
