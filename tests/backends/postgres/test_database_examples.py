"""Every program with `scale` passes its own tests on PostgreSQL, and README sessions work there."""

import io
import random
import re
from inspect import iscoroutinefunction
from itertools import cycle

import pytest
import trio

from somart import App
from somart.cell_tests.runner import _TestRunner
from somart.core.node.database_url import DatabaseUrl
from somart.postgres.store.store import PostgresStore
from tests.project.docs.pages import Shell, type_pages
from tests.support.paths import ROOT, TESTS
from tests.support.programs import compile_file

pytestmark = pytest.mark.slow

EXAMPLES = sorted(
    path.parent.name
    for path in (TESTS / "programs").glob("*/app.cell")
    if re.search(r"^\s*scale \{", path.read_text("utf-8"), re.MULTILINE)
)


class _Runner(_TestRunner):
    """Runs test cells from a thread, on a node that runs in the event loop."""

    def _call(self, cell, method, *args):
        body = getattr(cell, method)
        return trio.from_thread.run(cell.app.run, cell, iscoroutinefunction(body), body, args)


@pytest.mark.parametrize("name", EXAMPLES)
def test_the_example_tests_pass_on_postgres(name, database_url):
    spec, out = (
        compile_file(TESTS / "programs" / name / "app.cell"),
        io.StringIO(),
    )

    async def run():
        # Without a cache, every read goes to the database.
        store = PostgresStore(spec, DatabaseUrl(database_url), cache=1)
        with App(spec, store) as app:
            async with store.running(app.events):
                runner = _Runner(app, out, out, random.Random(1))
                for cell in app.tests:
                    await trio.to_thread.run_sync(runner.run_cell, cell, cell.soma_checks)
        return runner.outcomes

    outcomes = trio.run(run)
    assert outcomes
    assert not [each for each in outcomes if each.failure], out.getvalue()


@pytest.mark.parametrize(
    "name", ["examples/appointments", pytest.param("tests/programs/jobs", marks=pytest.mark.soak)]
)
def test_the_example_session_prints_the_same_on_postgres(name, database_url, tmp_path):
    """These use jobs, timers and a worker process."""
    page = tmp_path / "README.md"
    text = (ROOT / name / "README.md").read_text("utf-8")
    served = re.sub(r"(app\.cell -p \d+).* &", rf"\1 --database {database_url} &", text)
    assert served != text
    page.write_text(served, "utf-8")
    type_pages([page], tmp_path)


@pytest.mark.soak
def test_the_eventual_chat_sees_the_writes_of_another_node_at_once(database_url, tmp_path):
    text = (ROOT / "examples" / "chat" / "README.md").read_text("utf-8")
    requests = re.findall(r"^    curl (.*[^&])$", text, re.MULTILINE)
    assert len(requests) >= 3
    shell = Shell(tmp_path)
    try:
        for port in (8080, 8090):
            shell.run(f"soma serve examples/chat/app.cell -p {port} --database {database_url} &")
        for request, port in zip(requests, cycle(["8080", "8090"])):
            printed = shell.run("curl -s -w ' %{http_code}' " + request.replace("8080", port))
            assert printed.endswith(" 200"), request
        assert '"status": "delivered"' in printed
    finally:
        shell.stop()
