"""`set_clock` in test blocks, and the notice about very many ticks."""

import pytest

from somart.core.node import manual_clock

pytestmark = pytest.mark.slow

PROGRAM = """cell Nightly {
    memory { runs: List<DateTime>  starts: List<DateTime>  hours: List<DateTime> }
    on init() { starts.append(utc_now()) }
    every day at 02:00 { runs.append(utc_now()) }
    every 10h { hours.append(utc_now()) }
}
test "the clock" { BODY }
"""


def test_no_timer_runs_for_the_time_in_between(soma_on):
    body = """
        set_clock(datetime("2030-01-31T01:00:00Z"))
        assert starts.list == [datetime("2030-01-31T01:00:00Z")]
        advance_clock(2h)
        set_clock(date("2093-05-01"))
        advance_clock(1h)
        assert runs.len == 1 && hours.len == 0
        advance_clock(7h)
        set_clock(date("2020-02-29"))
        advance_clock(2h)
        let days = ["2030-01-31", "2093-05-01", "2020-02-29"]
        assert runs.list == (days |> map(day => datetime("{day}T02:00:00Z")))
        assert hours.list == [datetime("2093-05-01T08:00:00Z")]
    """
    assert "1 passed" in soma_on(PROGRAM.replace("BODY", body), "test").out


def test_a_time_before_1970_is_rejected(soma_on):
    result = soma_on(PROGRAM.replace("BODY", 'set_clock(date("1960-01-01"))'), "test")
    assert "takes a DateTime or a Date after 1970" in result.out


def test_a_program_may_have_a_handler_of_that_name(soma_on):
    source = 'cell A { on set_clock(n: Int) { n } }\ntest "own" { assert set_clock(1) == 1 }'
    assert "1 passed" in soma_on(source, "test").out


@pytest.mark.parametrize(("days", "timer"), [(8, ""), (9, "every 10h"), (30, "every day at 02:00")])
def test_very_many_ticks_are_announced_before_they_run(days, timer, soma_on, monkeypatch, caplog):
    monkeypatch.setattr(manual_clock, "MANY_TICKS", 20)
    result = soma_on(PROGRAM.replace("BODY", f"advance_clock({days}d)"), "test")
    assert "1 passed" in result.out
    assert (f"runs `{timer}" in caplog.text and "use `set_clock(time)`" in caplog.text) == bool(
        timer
    )


def test_a_search_starts_from_the_time_that_a_test_has_set(soma_on):
    source = """cell Shop {
        memory { sold: Map<Int, Int> }
        rule "at most one" [unchecked] for n in sold { n < 2 }
        on sell() [POST "/sell", public] {
            require today() == date("2093-05-01") else "closed"
            sold.set(1, (sold[1] ?? 0) + 1)
        }
    }
    test "a sale" {
        set_clock(date("2093-05-01"))
        sell()
    }"""
    output = soma_on(source, "verify").out
    assert "✗ at most one" in output
    assert 'the test "a sale"' in output
