"""Until a version's `init` has succeeded, the previous version still starts on the data."""

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from somart import SomaError
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.base import limits
from somart.core.executor.app import App
from somart.core.http.servers.application import SiteOptions
from somart.core.node.lifespan import app_lifespan
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site
from somart.core.schema.start import check_schema_blocking
from tests.runtime.migrations.migration_programs import spec_of

OLD = """cell Shop {
    memory {
        stock: Map<Int, Int> [persistent]
        settings: Map<String, Int> [persistent]
    }
    state review { initial: open  open -> spam }
    on fill() { stock.set(1, 5)  stock.set(2, 6)  transition("r", "spam") }
    on show() { [stock.values, get_status("r")] }
}"""
STORED = [[5, 6], "spam"]


def version(step, hook, **changes):
    source = OLD.replace("on fill", f"{step}\n on init() {{ {hook} }}\n on fill")
    source = source.replace(source[source.index("on fill") : source.index("on show")], "")
    for old, new in changes.values():
        source = source.replace(old, new)
    return source


def online(hook):
    step = "migrate 1 { convert stock(n: Int) { to_string(n) } }"
    return version(step, hook, rows=("Int, Int>", "Int, String>"))


def rekeyed(hook):
    step = 'migrate 1 { convert keys stock(id: Int) { "k{id}" } }'
    return version(step, hook, keys=("Map<Int,", "Map<String,"))


def restated(hook):
    step = "migrate 1 { convert state review { spam -> hidden } }"
    return version(step, hook, states=("open -> spam", "open -> hidden"))


def expiring(hook):
    ttl = "Int, Int> [persistent, ttl(1ms), expire_existing(1ms)]"
    return version("", hook, ttl=("Int, Int> [persistent]", ttl))


async def call(folder, source, handler):
    async with app_lifespan(spec_of(source), StandaloneEngine(folder), timers=True) as app:
        return await app.invoke("Shop", handler, [])


FAILS = 'fail(503, "no tax service")'


def raises_failure():
    failure = pytest.RaisesExc(SomaError, match="no tax service")
    return pytest.RaisesGroup(failure, flatten_subgroups=True, allow_unwrapped=True)


FAILING = {
    "slow": online(f"sleep(300)  {FAILS}"),
    "batches": online(f'each 1 id in [1, 2] {{ stock.set(id, "x") }}  {FAILS}'),
    "other slot": rekeyed(f'settings.set("a", 1)  {FAILS}'),
    "same slot": rekeyed(f'if try {{ stock.has("k1") }}.value == true {{ {FAILS} }}'),
    "state": restated(f'if get_status("r") == "hidden" {{ {FAILS} }}'),
    "ttl": expiring(FAILS),
}


@pytest.mark.slow
def test_batches_store_no_variant_that_the_previous_version_lacks(tmp_path):
    old = """cell type Kind { variants { Plain } }
    cell Shop {
        memory { kinds: Map<Int, Kind> [persistent] }
        on count() { kinds.len }
    }"""
    hook = f"on init() {{ each 1 id in [1, 2] {{ kinds.set(id, Gift) }}  {FAILS} }} on count"
    new = old.replace("Plain", "Plain, Gift").replace("on count", hook)
    trio.run(call, tmp_path, old, "count")
    for _ in range(2):
        with raises_failure():
            trio.run(call, tmp_path, new, "count")
    assert trio.run(call, tmp_path, old, "count") == 0
    assert trio.run(call, tmp_path, new.replace(FAILS, ""), "count") == 2


@pytest.mark.slow
@pytest.mark.parametrize("name", FAILING)
def test_the_previous_version_starts_after_a_failure(tmp_path, name):
    trio.run(call, tmp_path, OLD, "fill")
    with raises_failure():
        trio.run(call, tmp_path, FAILING[name], "show")
    assert trio.run(call, tmp_path, OLD, "show") == STORED


@pytest.mark.slow
def test_the_previous_version_starts_after_an_interruption(tmp_path):
    async def interrupted():
        with trio.move_on_after(0.5):
            await call(tmp_path, rekeyed("sleep(60000)"), "show")

    trio.run(call, tmp_path, OLD, "fill")
    trio.run(interrupted)
    assert trio.run(call, tmp_path, OLD, "show") == STORED


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "runs", "shown"),
    [
        (rekeyed('settings.set("a", 1)  print("ran")'), 1, STORED),
        (rekeyed('stock.set("k1", (stock["k1"] ?? 0) + 2)  print("ran")'), 2, [[7, 6], "spam"]),
        (online('stock.set(1, "x")  print("ran")'), 1, [["x", "6"], "spam"]),
        (expiring('print("ran")  sleep(5)'), 1, [[], "spam"]),
    ],
    ids=["other slot", "same slot", "online", "ttl"],
)
def test_a_hook_is_tried_on_a_copy_only_if_it_needs_one(tmp_path, capsys, source, runs, shown):
    trio.run(call, tmp_path, OLD, "fill")
    assert trio.run(call, tmp_path, source, "show") == shown
    assert capsys.readouterr().out.count("ran") == runs


def test_soma_run_tries_the_hook_before_an_offline_migration(tmp_path, monkeypatch):
    def run(source):
        with App(spec_of(source), StandaloneEngine(tmp_path)) as app:
            check_schema_blocking(app, [].append)
            return app.call("Shop", "show")

    trio.run(call, tmp_path, OLD, "fill")
    with pytest.raises(SomaError, match="no tax service"):
        run(FAILING["other slot"])
    assert run(OLD) == STORED
    monkeypatch.setenv("SOMA_SKIP_INIT_TRIAL", "1")
    assert run(FAILING["other slot"]) == STORED


def test_requests_wait_only_for_a_short_start():
    async def test():
        with App(spec_of(OLD)) as app:
            site = Site(app, type(app.Shop), SiteOptions(), ServerLog())
            with app.startup.busy("old nodes run", 0), trio.fail_after(1):
                with pytest.raises(SomaError, match="not ready: old nodes run"):
                    await site.calls.invoke(site.cell, "show", [])
                assert site.startup.unready_reason() == "old nodes run"
            async with trio.open_nursery() as nursery:
                with app.startup.busy("starting", limits.START_LONGEST_HOLD_SECONDS):
                    nursery.start_soon(site.calls.invoke, site.cell, "fill", [])
                    await wait_all_tasks_blocked()
                site.open()
            assert await site.calls.invoke(site.cell, "show", []) == STORED
            stopped = Site(app, type(app.Shop), SiteOptions(), ServerLog())
            stopped.stop()
            with pytest.raises(SomaError, match="stopped before it was ready"):
                await stopped.calls.invoke(stopped.cell, "fill", [])

    trio.run(test, clock=MockClock(autojump_threshold=5))
