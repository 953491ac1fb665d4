"""CSV for Excel, and the header of a download without rows."""

import json
from decimal import Decimal

import pytest

from somart import SomaError, std

PROGRAM = """
cell type Order [camel_case] { id: Int, item_name: String, price: Float }
cell type Brief [camel_case] { item_name: String }
cell Shop {
    memory { orders: Map<Int, Order> [persistent] }
    on add() [POST "/add"] { orders.set(1, { id: 1, item_name: "=Zoë", price: -1.5 }) }
    on query() [GET "/query"] { orders.values |> stream_csv("a.csv", { excel: "de" }) }
    on brief() -> Response<List<Brief>> [GET "/brief"] { orders.values |> stream_csv() }
    on listed() [GET "/list"] {
        let all: List<Order> = []
        stream_csv(all)
    }
    on whole() [GET "/whole"] {
        let rows = orders.values |> take(5) |> map(order => { number: order.id })
        response(200, to_csv(rows), "Content-Type", "text/csv")
    }
}
test "headers" {
    let paths = ["/query", "/brief", "/list", "/whole"]
    for path in paths { print(to_json(send_request("GET", path).body)) }
    add()
    for path in paths { print(to_json(send_request("GET", path).body)) }
    assert orders.len == 1
}"""


def test_a_download_has_its_header_with_and_without_rows(soma_on):
    lines = soma_on(PROGRAM, "test").out.splitlines()
    bodies = [json.loads(line) for line in lines if line.lstrip().startswith('"')]
    assert [body.removeprefix("\ufeff") for body in bodies] == [
        *("id;itemName;price\r\n", "itemName\n", "id,itemName,price\n", "number\n"),
        "id;itemName;price\r\n1;'=Zoë;-1,5\r\n",
        *("itemName\n'=Zoë\n", "id,itemName,price\n", "number\n1\n"),
    ]


@pytest.mark.parametrize(
    ("options", "lines"),
    [
        ({"excel": True}, "\ufeffa,b\r\n1250.50,v1.5\r\n"),
        ({"excel": "fr-FR,fr;q=0.9,en;q=0.8"}, "\ufeffa;b\r\n1250,50;v1.5\r\n"),
        ({"excel": "de-CH"}, "\ufeffa;b\r\n1250.50;v1.5\r\n"),
        ({"excel": "es-MX"}, "\ufeffa,b\r\n1250.50,v1.5\r\n"),
        ({"excel": "fil,de"}, "\ufeffa,b\r\n1250.50,v1.5\r\n"),
        ({"decimal": ","}, "a;b\n1250,50;v1.5\n"),
        ({"decimal": ",", "separator": ","}, 'a,b\n"1250,50",v1.5\n'),
    ],
)
def test_only_numbers_get_the_decimal_sign(options, lines):
    assert std.to_csv([{"a": Decimal("1250.50"), "b": "v1.5"}], options) == lines


def test_excel_gets_strings_that_it_cannot_convert():
    cells = ["00123", "4006381333931", "3. Okt", "1-2", "WAHR"]
    cells += ["2024-03-14", "12", '="007"', "=1+1"]
    rows = [{"n": 1, "text": cell} for cell in cells]
    content = std.to_csv(rows, {"excel": True})
    assert [line[2:] for line in content.splitlines()[1:]] == [
        *(f'"=""{cell}"""' for cell in cells[:5]),
        *("2024-03-14", "12", '"\'=""007"""', "'=1+1"),
    ]
    assert [row["text"] for row in std.from_csv(content, {"strings": True})] == cells


def test_only_the_name_of_a_month_makes_a_date():
    rows = [{"a": cell} for cell in ("Rex 10", "12 apples", "Okt", "Okt 10")]
    lines = std.to_csv(rows, {"excel": True}).splitlines()
    assert lines[1:] == ["Rex 10", "12 apples", "Okt", '"=""Okt 10"""']


def test_an_unknown_option_is_an_error():
    with pytest.raises(SomaError, match='unknown option "exel"'):
        std.to_csv([], {"exel": True})
