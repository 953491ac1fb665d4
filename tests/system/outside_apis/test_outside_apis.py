"""Two services whose APIs others have specified: linkding's, and a subset of SCIM 2.0."""

from pathlib import Path

import pytest

from somac.cli.commands import invoke


@pytest.mark.slow
@pytest.mark.parametrize("service", ["bookmarks", "directory"])
def test_it_has_no_warnings_and_passes_its_tests(service, monkeypatch, capfd):
    monkeypatch.chdir(Path(__file__).with_name(service))
    for command in (["check", "--strict"], ["fmt", "--check"], ["test"]):
        assert invoke(command) == 0, "".join(capfd.readouterr())
