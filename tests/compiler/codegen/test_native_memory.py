"""Memoization of recursive `[native]` handlers."""

import sys
from collections.abc import Iterator

import pytest

from somac.codegen.cells import native_handlers
from somart import App
from somart.core.std.native import forget_half, no_results
from tests.support.programs import compile_text

SOURCE = """
cell C {
    on fib(n: Int) [native] { if n < 2 { return n } return fib(n - 1) + fib(n - 2) }
    on paths(i: Int, j: Int) [native] {
        if i == 0 || j == 0 { return 1 }
        i = i - 1
        return paths(i, j) + paths(i + 1, j - 1)
    }
    on text(n: Int, _known: String) [native] {
        if n == 0 { return "" }
        let known = text(n - 1, _known)
        return known + _known
    }
    on odd(n: Int) [native] { if n == 0 { return false } n = n - 1 return !odd(n) }
    on steps(n: Int) [native] {
        if n == 1 { return 0 }
        if n % 2 == 0 { return 1 + steps(n / 2) }
        return 1 + steps(3 * n + 1)
    }
    on mapped(n: Int) [native] {
        if n == 0 { return 0 }
        let ys = map(range(0, 2), x => { let y = x + 1 return y * mapped(n - 1) + 1 })
        return nth(ys, 0) + nth(ys, 1)
    }
}
"""


@pytest.fixture(params=[2, 40, None], ids=lambda most: f"keeps-{most}")
def app(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[App]:
    if request.param:
        monkeypatch.setattr(native_handlers, "KNOWN_MOST", request.param)
    with App(compile_text(SOURCE, path="c.cell")) as app:
        yield app


def steps(n: int) -> int:
    count = 0
    while n != 1:
        n, count = n // 2 if n % 2 == 0 else 3 * n + 1, count + 1
    return count


def test_results_do_not_depend_on_the_cache_size(app: App) -> None:
    assert app.call("C", "fib", [18]) == 2584
    assert app.call("C", "paths", [6, 6]) == 924
    assert app.call("C", "text", [3, "ab"]) == "ababab"
    assert [app.call("C", "odd", [n]) for n in (7, 8, 7)] == [True, False, True]
    assert [app.call("C", "steps", [n]) for n in range(1, 60)] == [steps(n) for n in range(1, 60)]
    assert app.call("C", "mapped", [5]) == sum(2 * 3**i for i in range(5))


def test_naive_recursion_ends(app: App) -> None:
    if native_handlers.KNOWN_MOST > 200:
        assert app.call("C", "fib", [200]) == 280571172992510140037611932413038677189525
        assert len(str(app.call("C", "paths", [150, 150]))) == 89


def test_the_cache_keeps_the_newest_results() -> None:
    known = no_results()
    known.update((n, -n) for n in range(7))
    forget_half(known)
    assert known == {3: -3, 4: -4, 5: -5, 6: -6}


def test_recursion_adds_no_wrapper_frames(app: App) -> None:
    """Each call uses one frame, so recursion can use the whole recursion limit."""
    limit = sys.getrecursionlimit()
    assert app.call("C", "odd", [limit - 200]) == (limit % 2 == 1)
