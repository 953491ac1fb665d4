"""Diagnostic codes for numbered migrations."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

_SLOT = "memory { m: Map<String, Int> [persistent] }"

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E390",
        "Migrations are not available here",
        "A migration fences the nodes that are too old for it. Only a program with an `edition`"
        " reads that fence, and only a cell without `scale` or with `consistency: strong` has one.",
        f"cell A {{ {_SLOT} migrate 1 {{ drop old }} }}",
        f"cell A {{ {_SLOT} }}",
    ),
    CodeInfo(
        "E391",
        "Migration out of sequence",
        "The migrations of a cell are numbered from 1, without gaps and in source order. The"
        " earliest may be removed once they have run everywhere.",
        f"cell A {{ {_SLOT} migrate 1 {{ drop a }} migrate 3 {{ drop b }} }}",
        f"cell A {{ {_SLOT} migrate 1 {{ drop a }} migrate 2 {{ drop b }} }}",
    ),
    CodeInfo(
        "E392",
        "Invalid step of a migration",
        "`convert` takes the old row and optionally its key, and fills a persistent Map of its own"
        " cell, at most once per migration. `drop` names a slot that is no longer declared.",
        f"cell A {{ {_SLOT} migrate 1 {{ drop m }} }}",
        "cell A { migrate 1 { drop m } }",
    ),
    CodeInfo(
        "E393",
        "Conversion is not pure",
        "A row is converted each time it is read, until the migration has stored the result. A"
        " conversion and the handlers it calls must not use slots, time, randomness or I/O.",
        f"cell A {{ {_SLOT} migrate 1 {{ convert m(old: Int) {{ now_ms() }} }} }}",
        f"cell A {{ {_SLOT} migrate 1 {{ convert m(old: Int) {{ old * 1000 }} }} }}",
    ),
)
