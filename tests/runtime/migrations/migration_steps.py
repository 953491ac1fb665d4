"""Opens a version of a program on one node, and advances its migration step by step."""

from functools import partial

import pytest
import trio

from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.migrations.runner import CellRunner, run_pending
from somart.core.schema.start import check_schema_blocking
from tests.runtime.migrations.migration_programs import spec_of
from tests.runtime.migrations.version_pairs import MANIFEST_END


def opened(source, folder):
    return App(spec_of(source), StandaloneEngine(folder))


def call(app, handler, *args):
    return app.call("Shop", handler, list(args))


def stored(app, table):
    handle = next(one for one in app.engine.tables if one.name == f"Shop.{table}")
    return {key: entry.value for key, entry in app.engine.hints().scan(handle)}


def step(app, size=4):
    runner = CellRunner(app, app.migrations, app.migrations.cells[0], lambda _: None)
    return trio.run(partial(runner.step, size, may_start=True))


def finish(app):
    lines = []
    trio.run(run_pending, app, lines.append)
    return lines


def counters(*migrations):
    return f"""cell Shop {{
        memory {{ cents: Map<String, Int> [persistent] }}
        on put(id: String, amount: Int) {{ cents.set(id, amount) }}
        on one(id: String) {{ cents.get(id) }}
        {" ".join(migrations)}
    }}"""


TIMES = "migrate 1 { convert cents(old: Int) { old * 100 } }"


def started(source, folder, *words):
    with opened(source, folder) as app:
        check_schema_blocking(app, pytest.fail)
        return call(app, *words)


MANIFEST = f'[package]\nname = "shop"\n{MANIFEST_END}'
