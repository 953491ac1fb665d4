"""DateTimes with and without microseconds are in time order wherever they are compared."""

from datetime import UTC, datetime, timedelta
from random import Random

import pytest

from somart.core.std import format_time
from somart.core.std.times.dates import add_time
from somart.core.storage.index_keys import encode_value
from somart.core.values.dates import datetime_text, parse_datetime
from somart.embedded import open_app
from tests.backends.postgres.sharded_nodes import compiled

SOURCE = """
cell type Event { at: DateTime }
cell Log {
    memory {
        times: Map<DateTime, Event> [persistent]
        pairs: Map<(Int, DateTime), Event> [persistent]
        events: Map<Int, Event> [persistent, unique(at), references(at -> times, cascade)]
    }
    on add(at: DateTime) {
        times.set(at, { at })
        pairs.set((1, at), { at })
        events.set(next_id(), { at })
    }
    on remove(at: DateTime) { times.delete(at)  events.len }
    on following(key: DateTime) -> Any [GET "/following"] {
        let start = times[key]?.at ?? key
        let page = events.values |> filter(e => e.at > start) |> sort_by("at") |> take(9)
        return [page |> map(e => times[e.at]?.at), page |> map(e => pairs[(1, e.at)]?.at)]
    }
    on later_than(start: DateTime) -> Any {
        let listed = events.values |> map(e => e.at)
        let loose: Any = from_json(to_json(events.values))
        return [
            events.values |> filter(e => e.at > start) |> sort_by("at") |> map(e => e.at),
            times.keys |> filter(k => k > start) |> take(100),
            times.keys |> filter(k => k > start) |> map(k => times[k]?.at),
            pairs.keys |> filter(k => k[0] == 1 && k[1] > start) |> map(k => k[1]),
            sort(listed) |> filter(t => "{t}" > "{start}"),
            listed |> sort_by(t => t) |> filter(t => (1, t) > (1, start)),
            loose |> sort_by("at") |> filter(row => row.at > start) |> map(e => e.at)
        ]
    }
    on starting(prefix: String) {
        return [
            events.values |> count(e => starts_with(e.at, prefix)),
            times.keys |> count(k => starts_with(k, prefix)),
            pairs.keys |> count(k => k[0] == 1 && starts_with(k[1], prefix))
        ]
    }
    on extremes() { events.values |> agg(e => 1, "at:min", "at:max") }
}"""
START = datetime(2028, 1, 1, tzinfo=UTC)
TIMES = [datetime_text(START + timedelta(microseconds=n)) for n in (0, 1, 999, 1000, 1010, 1500)]


@pytest.mark.slow
@pytest.mark.parametrize("backend", ["sqlite", "postgres"])
def test_comparisons_sorts_keys_and_indexes_agree(backend, request, tmp_path):
    spec = compiled(SOURCE)
    url = request.getfixturevalue("database_url") if backend == "postgres" else None
    with open_app(spec, tmp_path, database=url) as app:
        for time in Random(1).sample(TIMES, len(TIMES)):
            app.Log.add(time)
    with open_app(spec, tmp_path, database=url) as app:
        for position, time in enumerate(TIMES, 1):
            assert app.Log.following(time) == [TIMES[position:]] * 2
        for position, time in enumerate(TIMES, 1):
            assert app.Log.later_than(time) == [TIMES[position:]] * 7
        for prefix in sorted({time[:end] for time in TIMES for end in range(22, 30)}):
            assert app.Log.starting(prefix) == [sum(t.startswith(prefix) for t in TIMES)] * 3, (
                prefix
            )
        (group,) = app.Log.extremes()
        assert [*group.values()][-2:] == [TIMES[0], TIMES[-1]]
        assert app.Log.remove(TIMES[1]) == len(TIMES) - 1


def test_stored_times_and_strings_keep_their_text_and_index_entries():
    assert parse_datetime("2028-01-01T01:00:00.123000+01:00") == "2028-01-01T00:00:00.123Z"
    for fraction in ("123", "123456", "1234560", "123456000"):
        stored = f"2028-01-01T00:00:00.{fraction}Z"
        assert encode_value(stored)[0] == b"0%b\0" % stored.encode()


def test_arithmetic_and_formatting_keep_microseconds():
    assert add_time(TIMES[1], 1) == "2028-01-01T00:00:00.00100100Z"
    assert format_time(TIMES[1], "Europe/Paris") == "2028-01-01T01:00:00.000001+01:00"
