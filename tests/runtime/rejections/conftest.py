import pytest

from tests.runtime.auth.served_programs import Served
from tests.runtime.rejections.browsing import STOCK, Visitor


@pytest.fixture(scope="package")
def served():
    """`stock.cell` with Ann's part "used" in her category 1, and Bob's category 2."""
    served = Served(STOCK.read_text())
    ann = Visitor(served.ask, "ann")
    ann.call("PUT", "/categories/1")
    Visitor(served.ask, "bob").call("PUT", "/categories/2")
    fields = {"sku": "used", "partName": "Leg", "category": "1", "photo": b"png"}
    assert ann.post("/parts", fields).status == 303
    return served


@pytest.fixture
def ann(served):
    return Visitor(served.ask, "ann")
