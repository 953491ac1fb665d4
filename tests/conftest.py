"""What holds for all tests."""

import gc
import os
import random
import shutil
import signal
import sys

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from tests.support.own_network import own_network
from tests.support.paths import TESTS
from tests.support.postgres import database_url, postgres_server, shard_urls
from tests.support.script_command import script_soma

__all__ = ["database_url", "own_network", "postgres_server", "script_soma", "shard_urls"]

pytest_plugins = [
    "tests.support.browser",
    "tests.support.commands",
    "tests.support.required",
    "tests.support.selection",
]

if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:
    # A shell has started the tests in the background. What they start would inherit that, and no
    # test could end a program by Ctrl-C.
    signal.signal(signal.SIGINT, signal.default_int_handler)

SEED = os.environ.get("TEST_SEED", "")
"""Varies the inputs of all property tests. Without it, every run uses the same inputs."""

# Deadlines and the example database would make a result depend on the load and on earlier runs.
settings.register_profile(
    "soma",
    derandomize=not SEED,
    database=None,
    deadline=None,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("soma")
# Hypothesis also draws literals from all imported modules, which depend on the tests that ran
# before. It has no setting for that.
providers._get_local_constants = lambda: providers._local_constants


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    if SEED:
        config.option.hypothesis_seed = SEED


@pytest.fixture(autouse=True)
def seeded_random(request):
    """Give each test its own sequence of `random`, whatever ran before it."""
    random.seed(f"{SEED} {request.node.nodeid}")


@pytest.fixture(scope="module", autouse=True)
def frozen_survivors():
    """Exempt what outlives a module from later collections, which would each take seconds."""
    yield
    gc.collect()
    gc.freeze()


@pytest.fixture(scope="module", autouse=True)
def no_data_in_the_repository():
    """Fail the module that leaves a data directory behind, not all the later ones that find it."""
    yield
    if (data := TESTS.parent / ".soma_data").exists():
        shutil.rmtree(data, ignore_errors=True)
        pytest.fail("a test ran a durable program without changing to a temporary directory")


@pytest.fixture(scope="module", autouse=True)
def own_import_path():
    """Remove the projects that Python handlers have put on `sys.path`.

    A `use lib::…` in a later test would find their `lib` folder as an installed library.
    """
    before = set(sys.path)
    yield
    for folder in set(sys.path) - before:
        if os.path.exists(os.path.join(folder, "soma.toml")):
            sys.path.remove(folder)


@pytest.fixture(scope="session", autouse=True)
def light_nested_pytest(tmp_path_factory):
    """Keep a pytest that a test starts from deleting older runs' files and loading big plugins."""
    os.environ["PYTEST_ADDOPTS"] = "-p no:schemathesis -p no:hypothesispytest"
    os.environ["PYTEST_DEBUG_TEMPROOT"] = str(tmp_path_factory.mktemp("nested"))


@pytest.fixture(scope="session", autouse=True)
def own_state_folder(tmp_path_factory):
    """Keep the tests' secrets out of the home directory, and their data out of the repository."""
    os.environ["SOMA_DATA"] = ".soma_data"  # in each working directory, not beside the program
    os.environ["XDG_STATE_HOME"] = str(tmp_path_factory.mktemp("state"))


@pytest.fixture(scope="session", autouse=True)
def cheap_subprocesses(tmp_path_factory):
    """Share compiled templates and models, and skip version-manager shims and pip's compilation."""
    os.environ.setdefault("SOMA_CACHE_DIR", str(tmp_path_factory.mktemp("cache")))
    os.environ["PATH"] = os.pathsep.join((os.path.dirname(sys.executable), os.environ["PATH"]))
    os.environ["PIP_COMPILE"] = "0"


@pytest.fixture(scope="session", autouse=True)
def short_grace_period():
    """Let the deploys of tests complete in seconds instead of minutes."""
    os.environ["SOMA_COMPLETE_AFTER"] = "3"


@pytest.fixture(scope="session")
def mypy_cache(tmp_path_factory, pytestconfig):
    """A cache that starts with the analysis of the libraries by `make lint`, if that has run."""
    folder, linted = tmp_path_factory.mktemp("mypy"), pytestconfig.rootpath / ".mypy_cache"
    if linted.is_dir():
        shutil.copytree(linted, folder, dirs_exist_ok=True)
    return str(folder)


@pytest.fixture
def without_unix(monkeypatch):
    """Hide what Windows lacks from the processes that the test starts."""
    folder = str(TESTS / "project" / "without_unix")
    monkeypatch.setenv("PYTHONPATH", folder, prepend=os.pathsep)


def pytest_xdist_auto_num_workers(config) -> int:
    """Return one worker per processor, and two more if tests wait for processes that they start."""
    return (os.cpu_count() or 1) + (0 if config.option.quick else 2)


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("soak") and not item.get_closest_marker("timeout"):
        item.add_marker(pytest.mark.timeout(1200))  # some compute for minutes, on a shared core


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """All tests and their modules stay to the end, so never look for garbage among them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000, 10, 10)
        gc.enable()


@pytest.fixture(autouse=True)
def own_modules_of_the_starter():
    """The starter and its examples each have these modules, of which a process can load one."""
    yield
    if module := sys.modules.get("passwords"):
        folder = os.path.dirname(os.path.dirname(module.__file__))
        sys.path[:] = [path for path in sys.path if path != folder]
    for name in ("passwords", "mailer"):
        sys.modules.pop(name, None)
