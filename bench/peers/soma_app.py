"""The programs under test, written as the compiler would generate them.

`ungrouped` disables group commit. `moves` and `forgets` make transitions with and without history;
the prefix `eventual-` or `strong-` selects their cluster variants.
"""

import math
import os
import sys
from pathlib import Path

from somart import (
    App,
    Cell,
    MachineDecl,
    ManifestSpec,
    ProgramSpec,
    Prop,
    SlotDecl,
    StandaloneEngine,
    TransitionSpec,
    Value,
    handler,
    ops,
)
from somart.core.base import limits
from somart.core.model.program_spec import ScaleSpec
from somart.core.node.process import main
from somart.core.storage.interface import DURABLE
from somart.core.txn.transaction import Transaction


class Ungrouped(StandaloneEngine):
    """An engine that commits and syncs each request separately, directly on the event loop."""

    def commit(self, transaction: Transaction) -> int:
        ticket = super().commit(transaction)
        if ticket != DURABLE:
            self.flush()
            self.check(ticket)
        return DURABLE


class UngroupedApp(App):
    """An app that uses the `Ungrouped` engine."""

    def __init__(self, spec: ProgramSpec, engine: StandaloneEngine) -> None:
        super().__init__(spec, Ungrouped(engine.data_dir or Path(".soma_data")))


class Bench(Cell):
    """cell Bench"""

    soma_name = "Bench"
    store = SlotDecl("store", "Map<String, Int>", (Prop("persistent"),))

    @handler("add", "a", "b")
    def add(self, a: Value, b: Value) -> Value:
        return {"sum": ops.add(a, b)}

    @handler("put", "k", "v")
    def put(self, k: Value, v: Value) -> Value:
        self.store.set(k, v)
        return {"ok": True}


CONSISTENCY, _, KIND = "".join(sys.argv[1:2]).rpartition("-")
SHARED = bool(CONSISTENCY)


class Lamps(Cell):
    """cell Lamps"""

    soma_name = "Lamps"
    soma_scale = ScaleSpec(replicas=3, consistency=CONSISTENCY) if SHARED else None
    store = SlotDecl("store", "Map<String, Int>", (Prop("persistent"),))
    lamp = MachineDecl(
        "lamp",
        "dark",
        (TransitionSpec("dark", "lit"), TransitionSpec("lit", "dark")),
        shared=SHARED,
    )

    @handler("put", "k", "v")
    def put(self, k: Value, v: Value) -> Value:
        self.transition(k, "dark" if self.get_status(k) == "lit" else "lit")
        return {"ok": True}

    @handler("put_all", "keys")
    def put_all(self, keys: Value) -> Value:
        for key in keys:
            self.put(key, 1)
        return {"ok": True}


if __name__ == "__main__":
    program = ProgramSpec("bench", (Bench,), app_class=UngroupedApp if KIND == "ungrouped" else App)
    if KIND in ("moves", "forgets"):
        manifest = ManifestSpec(history={"keep": 0} if KIND == "forgets" else {})
        program = ProgramSpec("bench", (Lamps,), manifest=manifest)
    if os.environ.get("COUNTED"):  # under valgrind, calls take minutes and the disk seems slow
        limits.INLINE_COMMIT_SECONDS = limits.SWEEP_SECONDS = math.inf
    sys.exit(main(program, sys.argv[2:]))
