"""What holds for all tests."""

import gc
import os
import signal

import pytest
from own_network import own_network
from postgres_server import database_url, postgres_server, shard_urls
from required import pytest_runtest_makereport, pytest_terminal_summary

__all__ = [
    "database_url",
    "own_network",
    "postgres_server",
    "pytest_runtest_makereport",
    "pytest_terminal_summary",
    "shard_urls",
]

if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    # A shell has started the tests in the background. What they start would inherit that, and no
    # test could end a program by Ctrl-C.
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def light_nested_pytest(tmp_path_factory):
    """Keep a pytest that a test starts from deleting older runs' files and loading big plugins."""
    os.environ["PYTEST_ADDOPTS"] = "-p no:schemathesis -p no:hypothesispytest"
    os.environ["PYTEST_DEBUG_TEMPROOT"] = str(tmp_path_factory.mktemp("nested"))


@pytest.fixture
def without_unix(monkeypatch):
    """Hide what Windows lacks from the processes that the test starts."""
    folder = os.path.join(os.path.dirname(__file__), "project", "without_unix")
    monkeypatch.setenv("PYTHONPATH", folder, prepend=os.pathsep)


def pytest_xdist_auto_num_workers() -> int:
    """One more than there are processors: many tests wait for processes that they have started."""
    return (os.cpu_count() or 1) + 1


def pytest_collection_finish() -> None:
    """All tests and their modules stay to the end: to look for garbage among them again and again
    takes minutes."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 10, 10)
