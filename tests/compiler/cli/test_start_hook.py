"""A node whose `init` has failed is never ready."""

import pytest
import trio
from trio.testing import MockClock

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import NO_QUORUM, SomaError
from somart.core.executor.app import App
from somart.core.node.lifespan import app_lifespan
from somart.embedded import open_app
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
FATAL = [(FAILS, "no salt"), (VIOLATES, "in stock")]


def write_project(cell, hook):
    cell('[package]\nname = "shop"\n', "soma.toml")
    return cell(PROGRAM % hook)


def spec_of(hook):
    return compile_text(PROGRAM % hook)


@pytest.mark.slow
@pytest.mark.parametrize(("hook", "reason"), FATAL)
def test_a_server_exits_with_the_error(soma, cell, hook, reason):
    done = soma("serve", write_project(cell, hook), "-p", "0")
    assert done.code == 1
    assert any("init failed" in line and reason in line for line in done.err.splitlines())


@pytest.mark.parametrize(("hook", "reason"), FATAL)
def test_an_embedded_app_does_not_open(hook, reason):
    with pytest.raises(SomaError, match=f"init failed.*{reason}"):
        open_app(spec_of(hook), None)


def test_the_hook_is_retried_during_an_outage(monkeypatch):
    invoke, failures = App.invoke, []

    async def fail_twice(app, *args, **named):
        failures.append(app.start_failure)
        if len(failures) < 3:
            raise SomaError("no quorum", NO_QUORUM)
        return await invoke(app, *args, **named)

    async def start():
        spec = spec_of('stock.set("salt", 1)')
        async with app_lifespan(spec, StandaloneEngine(None), timers=False) as app:
            assert not app.start_failure
            await trio.sleep(10)
            assert (app.start_failure, await invoke(app, "Shop", "salt", [])) == ("", 1)

    monkeypatch.setattr(App, "invoke", fail_twice)
    trio.run(start, clock=MockClock(autojump_threshold=0))
    assert list(map(bool, failures)) == [False, True, True]
