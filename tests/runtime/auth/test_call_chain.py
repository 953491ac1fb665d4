"""An error shows its chain of calls to developers and operators, and never to a client."""

import io

import pytest
import trio

from somart import SomaError
from somart.cell_tests.runner import run_tests
from somart.core.model.error_location import SHOWN_CALLERS, callers, render_error
from somart.core.operations.status.error_stats import decode_report, encode_report, report_of
from tests.runtime.auth.served_programs import Served

PROGRAM = """cell Shop {
    on order(n: Int) {
        [n] |> map(x => Prices.total(x))
    }
    on ping(n: Int) { if n == 0 { 1 % n } else { pong(n - 1) + 1 } }
    on pong(n: Int) { ping(n) + 1 }
}
cell Prices {
    on total(n: Int) {
        share(n) + 1
    }
    on share(n: Int) {
        100 % n
    }
}"""
CHAIN = ("called from total at app.cell:10:9", "called from order at app.cell:3:16")


def failure(served, handler, n):
    with pytest.raises(SomaError) as caught:
        trio.run(served.app.invoke, "Shop", handler, [n])
    return caught.value


def test_the_terminal_the_log_and_the_dashboard_show_callers():
    served = Served(PROGRAM)
    error = failure(served, "order", 0)
    for shown in (render_error(error, served.spec.source_map), served.site.errors.location(error)):
        assert "app.cell:13:9" in shown
        assert tuple(line.strip().partition(": ")[0] for line in shown.splitlines()[-2:]) == CHAIN
    report = encode_report(report_of(served.app, "", None))
    assert decode_report(report).troubles[0].callers == CHAIN
    response = served.ask("GET", "/order/0")
    assert response.status == 500
    assert "app.cell" not in str(response)


@pytest.mark.parametrize(
    "test",
    [
        'test "a" { order(0) }',
        'cell test T { property "p" forall n: Int in 0..1 ensures order(n) == [] }',
    ],
)
def test_a_failed_test_shows_callers(test):
    output = io.StringIO()
    run_tests(Served(f"{PROGRAM}\n{test}").spec, output, output)
    for line in ("at app.cell:13:9", *CHAIN):
        assert line in output.getvalue()


def test_a_long_chain_is_shortened():
    served = Served(PROGRAM)
    assert len(callers(failure(served, "ping", 60), served.spec.source_map)) == SHOWN_CALLERS + 1


def test_a_handler_that_is_named_like_a_query_method_keeps_its_caller():
    served = Served(PROGRAM.replace("share", "soma_query_share"))
    lines = callers(failure(served, "order", 0), served.spec.source_map)
    assert tuple(line.partition(": ")[0] for line in lines) == CHAIN
