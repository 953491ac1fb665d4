import pytest


@pytest.fixture(autouse=True)
def in_new_folder(tmp_path, monkeypatch):
    """The working directory is part of every key, so each test begins without a cached program."""
    monkeypatch.chdir(tmp_path)
