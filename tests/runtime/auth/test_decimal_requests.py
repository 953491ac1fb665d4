"""Decimals in requests, responses and the OpenAPI document."""

from types import SimpleNamespace

import pytest
import trio
from openapi_spec_validator import validate

from somart import App, StandaloneEngine
from somart.core.std.web import connections
from somart.core.validation.dispatcher import Dispatcher
from tests.runtime.auth.served_programs import Served
from tests.support.programs import compile_text

TILL = """
cell type Line { price: Decimal, tip: Decimal?, weight: Float }
cell Till {
    on total(line: Line) -> Decimal ROUTE { line.price + (line.tip ?? decimal(0)) }
}"""


@pytest.mark.parametrize("route", ["", '[POST "/total"]'])
def test_requests_keep_all_digits(route):
    till = Served(TILL.replace("ROUTE", route))
    for price in ("0.10000000000000000010", '"0.10000000000000000010"', "1.10" + " " * 300):
        body = f'{{"line": {{"price": {price}, "tip": 2, "weight": 0.5}}}}'
        expected = "3.10" if price[0] == "1" else "2.10000000000000000010"
        assert till.ask("POST", "/total", body).json == {"result": expected}
    for price in ('"NaN"', "true", '"1_0"', '"1e9999"'):
        response = till.ask("POST", "/total", f'{{"line": {{"price": {price}, "weight": 1}}}}')
        assert (response.status, response.json["fields"][0]["field"]) == (422, "line.price")
    document = till.ask("GET", "/openapi.json").json
    validate(document)
    assert document["components"]["schemas"]["Line"]["properties"]["price"]["format"] == "decimal"


PRICED = """cell Till {
    memory { prices: List<Decimal> }
    on priced(price: Decimal) [public] { prices.append(price) }
    on listed() { prices.list |> map(price => "{price}") }
}"""
LONG = "0.10000000000000000010"


def test_the_events_of_a_subscription_keep_all_digits():
    with App(compile_text(PRICED), StandaloneEngine(None)) as app:
        message = f'{{"event": "priced", "data": {LONG}}}'
        trio.run(connections._handle, app, Dispatcher(app.spec), message)
        assert app.call("Till", "listed", []) == [LONG]


def test_the_signals_of_the_bus_keep_all_digits():
    with App(compile_text(PRICED), StandaloneEngine(None)) as app:
        signal = SimpleNamespace(name="priced", args=f"[{LONG}]")
        links = connections._unprotected_links(app)
        assert [*map(str, links.arguments("Till", signal))] == [LONG]
