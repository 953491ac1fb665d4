"""Call metrics count each call once, however it arrives."""

from collections.abc import Iterator

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from somart import App
from somart.core.txn.outcomes.call_metrics import BOUNDS, HandlerName, quantile
from tests.support.programs import compile_text

SOURCE = """
cell Shop {
    memory { stock: Map<String, Int> }
    on put(id: String, n: Int) { stock.set(id, n)  return n }
    on take(id: String) {
        require stock.has(id) else 404 "no such thing"
        return stock.get(id) / 0
    }
    on fill(n: Int) { each 2 i in range(0, n) { stock.set("{i}", i) } }
}
"""
"""`put` succeeds; `take` rejects unknown keys, and fails for all others."""


@pytest.fixture
def shop() -> Iterator[App]:
    with App(compile_text(SOURCE)) as app:
        yield app


def attempt(app: App, handler: str, *args: object) -> None:
    """A call by each of the doors, whatever comes of it."""
    for way in ("call", "invoke", "begin"):
        try:
            if way == "call":
                app.call("Shop", handler, args)
            elif way == "invoke":
                trio.run(app.invoke, "Shop", handler, args)
            elif (ended := app.begin("Shop", handler, args)) is not None:
                app.end(ended)
        except Exception:
            continue


def test_each_call_counts_once(shop: App) -> None:
    attempt(shop, "put", "a", 1)
    tally = shop.call_metrics.handlers[HandlerName("Shop", "put")]
    assert (tally.calls, tally.refused, tally.failed, sum(tally.buckets)) == (3, 0, 0, 3)
    assert 0 < tally.seconds < 60


def test_rejections_and_faults_are_counted_separately_with_locations(shop: App) -> None:
    attempt(shop, "take", "a")
    shop.call("Shop", "put", ["a", 1])
    attempt(shop, "take", "a")
    tally = shop.call_metrics.handlers[HandlerName("Shop", "take")]
    assert (tally.calls, tally.refused, tally.failed) == (6, 3, 3)
    found = {place.at: errors for place, errors in shop.call_metrics.errors.items()}
    assert {at: (e.count, e.is_rejection) for at, e in found.items()} == {
        "app.cell:6": (3, True),
        "app.cell:7": (3, False),
    }
    assert "no such thing" in found["app.cell:6"].message


def test_a_batched_call_is_counted_once(shop: App) -> None:
    trio.run(shop.invoke, "Shop", "fill", [5])
    assert shop.call_metrics.handlers[HandlerName("Shop", "fill")].calls == 1


@pytest.mark.slow
@given(st.lists(st.floats(0.00001, 50), min_size=1), st.floats(0.01, 0.99))
def test_an_estimated_quantile_is_in_the_correct_bucket(
    latencies: list[float], share: float
) -> None:
    buckets = [0] * (len(BOUNDS) + 1)
    for latency in latencies:
        buckets[sum(bound < latency for bound in BOUNDS)] += 1
    true = sorted(latencies)[max(0, -int(-share * len(latencies) // 1) - 1)]
    low = max((bound for bound in (0.0, *BOUNDS) if bound < true), default=0.0)
    high = min(bound for bound in BOUNDS if bound >= true)
    assert low - 1e-9 <= quantile(buckets, share) <= high + 1e-9
