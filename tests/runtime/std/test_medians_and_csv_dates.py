"""Distinct counts and medians against `statistics`, and dates in a CSV file's own format."""

import random
import statistics

import pytest

from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.errors import SomaError
from somart.core.executor.app import App
from tests.support.programs import compile_text

PROGRAM = """cell type Sale { shop: String, buyer: String?, cents: Int?, price: Decimal }
cell type Visit { day: Date, at: DateTime? }
cell Shop {
    memory { sales: Map<Int, Sale> [persistent] }
    on add(shop: String, buyer: String?, cents: Int?) {
        sales.set(next_id(), { shop, buyer, cents, price: decimal(cents ?? 0) / 100 })
    }
    on report() [scan] {
        sales.values |> agg("shop", "buyer:distinct", "cents:median", "price:median")
    }
    on visits(text: String, date_format: String) { from_csv(text, Visit, { date_format }) }
    on local(text: String, formats: Map) {
        from_csv(text, Visit, { date_format: formats, timezone: "Europe/Paris" })
    }
    on untyped() { from_csv("day\\n04.03.2026", { date_format: "%d.%m.%Y" }) }
}
"""


@pytest.fixture
def app():
    spec = compile_text(PROGRAM, path="shop.cell")
    with App(spec, StandaloneEngine()) as running:
        yield running


@pytest.mark.parametrize("seed", range(3))
def test_distinct_counts_and_medians(app, seed):
    rng = random.Random(seed)
    buyers, amounts = [None, "", "ann", "bo"], [None, *range(-3, 9)]
    sales = [(rng.choice("abc"), rng.choice(buyers), rng.choice(amounts)) for _ in range(30)]
    sales.append(("empty", None, None))
    for sale in sales:
        app.call("Shop", "add", list(sale))
    report = app.call("Shop", "report")
    assert len(report) == 4
    for row in report:
        own = [sale for sale in sales if sale[0] == row["shop"]]
        cents = [amount for _, _, amount in own if amount is not None]
        assert row["buyer_distinct"] == len({buyer for _, buyer, _ in own} - {None})
        assert row["cents_median"] == (statistics.median(cents) if cents else None)
        assert row["price_median"] * 100 == statistics.median(sale[2] or 0 for sale in own)


def test_a_date_format_fills_dates_and_times(app):
    rows = app.call("Shop", "visits", ["day,at\n04.03.2026,\n2026-03-05,", "%d.%m.%Y"])
    assert [row["day"] for row in rows] == ["2026-03-04", "2026-03-05"]
    text = "day,at\n2026-03-04,04/03/2026 09:30 +0100"
    [row] = app.call("Shop", "visits", [text, "%d/%m/%Y %H:%M %z"])
    assert row["at"].startswith("2026-03-04T08:30:00")


@pytest.mark.parametrize(
    ("text", "date_format", "message"),
    [
        ("day\n31.02.2026", "%d.%m.%Y", 'line 2: column "day": expected a Date as "%d.%m.%Y"'),
        ("day,at\n04.03.2026,04.03.2026", "%d.%m.%Y", "a DateTime with its offset"),
        ("day\n04.03.", "%d.%m.", "date_format is a valid format with a year"),
        ("day\n04.03.2026", "%d.%M.%Y", "with a year and a month"),
    ],
)
def test_a_date_that_does_not_fit_is_rejected(app, text, date_format, message):
    with pytest.raises(SomaError, match=message):
        app.call("Shop", "visits", [text, date_format])


def test_each_field_can_have_a_format_and_times_a_zone(app):
    formats = {"day": "%d.%m.%Y", "at": "%d.%m.%Y %H:%M"}
    [row] = app.call("Shop", "local", ["day,at\n04.03.2026,04.07.2026 10:00", formats])
    assert (row["day"], row["at"][:16]) == ("2026-03-04", "2026-07-04T08:00")
    text = "day,at\n2026-03-04,2026-03-04 10:00:00\n2026-03-04,2026-03-04T10:00:00Z"
    assert [row["at"][11:16] for row in app.call("Shop", "local", [text, {}])] == ["09:00", "10:00"]
    with pytest.raises(SomaError, match='"dya" is no Date'):
        app.call("Shop", "local", [text, {"dya": "%d.%m.%Y"}])


def test_a_date_format_needs_a_row_type(app):
    with pytest.raises(SomaError, match="date_format needs a row type"):
        app.call("Shop", "untyped")
