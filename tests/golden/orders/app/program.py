"""The program: all cells of app.cell."""

import json
from pathlib import Path

from ._somart import App as BaseApp
from ._somart import (
    DeferredCells,
    Exposure,
    ManifestSpec,
    ProgramSpec,
    SourceMap,
    StorageFacts,
    read_constants,
)
from .orders import Orders
lazy from .tests import Tests


class App(BaseApp):
    """The running program; handlers reach other cells through it."""

    Orders: Orders
    Tests: Tests


def _source_map() -> SourceMap:
    """Load the map from lines of these modules to lines of the Soma source beside them."""
    root = Path(__file__).parent
    table = root / "source_map.json"
    if not table.exists():
        return SourceMap()
    data = json.loads(table.read_text("utf-8"))
    return SourceMap(
        lines={name: [tuple(row) for row in rows] for name, rows in data["lines"].items()},
        sources={name: (root / name).read_text("utf-8") for name in data["sources"]},
        root=str(root),
        stages={name: [tuple(row) for row in rows] for name, rows in data["stages"].items()},
    )


_SCHEMA = read_constants(globals(), "_schema.json")

PROGRAM = ProgramSpec(
    name="orders",
    cells=(Orders,),
    tests=DeferredCells(lambda: (Tests,)),
    manifest=ManifestSpec(
        name="orders",
        version="0.1.0",
        description="Orders of customers who log in, paid by signed webhooks",
        auth={"keys": "file:orders.keys"},
        webhooks={"payments": {"secret": "file:payments.secret", "scheme": "stripe"}},
    ),
    source_map=_source_map(),
    variants=_SCHEMA["variants"],
    records=_SCHEMA["records"],
    decimals=_SCHEMA["decimals"],
    storage=StorageFacts(**_SCHEMA["storage"]),
    exposure=Exposure(
        session_roles=("Orders", "roles_of"),
        offers=(("Orders", "changes", ("order_changed",), False),),
    ),
    package=__package__,
    app_class=App,
)
