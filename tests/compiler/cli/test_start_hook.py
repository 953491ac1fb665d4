"""A node whose `init` has failed is never ready."""

import pytest
import trio
from trio.testing import MockClock

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import NO_QUORUM, SomaError
from somart.core.executor.app import App
from somart.core.node.lifespan import app_lifespan
from somart.embedded import open_app
from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.programs import compile_text

PROGRAM = """
cell Shop {
    memory { stock: Map<String, Int> [persistent] }
    rule "in stock" [enforced] for count in stock { count >= 0 }
    on init() { %s }
    on salt() [GET "/salt"] { stock.get("salt") ?? 0 }
}
"""
FAILS, VIOLATES = 'require stock.has("salt") else "no salt"', 'stock.set("salt", -1)'
FATAL = [("2028", FAILS, "no salt"), ("2027", VIOLATES, "in stock")]


def write_project(cell, edition, hook):
    cell(f'[package]\nname = "shop"\nedition = "{edition}"\n', "soma.toml")
    return cell(PROGRAM % hook)


def spec_of(edition, hook):
    return compile_text(PROGRAM % hook, edition=edition)


@pytest.mark.slow
@pytest.mark.parametrize(("edition", "hook", "reason"), FATAL)
def test_a_server_exits_with_the_error(soma, cell, edition, hook, reason):
    done = soma("serve", write_project(cell, edition, hook), "-p", "0")
    assert done.code == 1
    assert any("init failed" in line and reason in line for line in done.err.splitlines())


@pytest.mark.parametrize(("edition", "hook", "reason"), FATAL)
def test_an_embedded_app_does_not_open(edition, hook, reason):
    with pytest.raises(SomaError, match=f"init failed.*{reason}"):
        open_app(spec_of(edition, hook), None)


@pytest.mark.slow
def test_an_older_edition_still_serves_but_is_not_ready(cell, tmp_path):
    command = [*SOMA, "serve", write_project(cell, "2027", FAILS)]
    server = Server(command, tmp_path, tmp_path / "data")
    try:
        assert server.call("/salt") == {"result": 0}
        status, body = server.call("/__soma/ready")
    finally:
        server.stop()
    assert status == 503
    assert "`init` failed" in str(body)


@pytest.mark.parametrize("edition", ["2027", "2028"])
def test_the_hook_is_retried_during_an_outage(edition, monkeypatch):
    invoke, failures = App.invoke, []

    async def fail_twice(app, *args, **named):
        failures.append(app.start_failure)
        if len(failures) < 3:
            raise SomaError("no quorum", NO_QUORUM)
        return await invoke(app, *args, **named)

    async def start():
        spec = spec_of(edition, 'stock.set("salt", 1)')
        async with app_lifespan(spec, StandaloneEngine(None), timers=False) as app:
            assert bool(app.start_failure) == (edition == "2027")
            await trio.sleep(10)
            assert (app.start_failure, await invoke(app, "Shop", "salt", [])) == ("", 1)

    monkeypatch.setattr(App, "invoke", fail_twice)
    trio.run(start, clock=MockClock(autojump_threshold=0))
    assert list(map(bool, failures)) == [False, True, True]
