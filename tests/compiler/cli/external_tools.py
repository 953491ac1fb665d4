"""Finds the tools that generate and compile API clients."""

import shutil
from pathlib import Path

import pytest


def command(name: str) -> Path:
    found = shutil.which(name)
    if found is None:
        pytest.skip(f"needs the command {name}; see .ci/run")
    return Path(found)
