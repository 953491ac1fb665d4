"""A clock that the test moves, over the night in which Berlin's clocks go forward."""

import sys
import time
from datetime import UTC, datetime
from importlib.util import find_spec
from types import SimpleNamespace

if not find_spec(
    "pytest"
):  # the module `testing` imports it for its fixture, which is not used here
    sys.modules["pytest"] = SimpleNamespace(fixture=lambda function: function)

start = int(datetime(2030, 3, 29, 6, tzinfo=UTC).timestamp())
time.time_ns = lambda: start * 10**9  # the clock of a test begins with the present

from clocks import PROGRAM  # noqa: E402
from clocks.testing import TestApp  # noqa: E402

with TestApp(PROGRAM, "data") as app:
    app.Clocks.place("a")
    app.clock.move(seconds=1)
    app.Clocks.place("b")
    app.clock.move(minutes=59)
    print(app.Clocks.offer("a"))
    app.clock.move(minutes=1)
    print(app.Clocks.offer("a"))
    app.clock.move(days=1)
    app.Clocks.pay("b")
    app.clock.move(days=2, hours=3)
    print(app.clock.now.isoformat(), *app.Clocks.all_seen(), sep="\n")
    app.clock.set(datetime(2031, 1, 31, tzinfo=UTC))
    print(app.clock.now.isoformat())
