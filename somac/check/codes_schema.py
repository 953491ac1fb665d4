"""Diagnostic codes for former names and the defaults of fields."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E380",
        "Two declarations with one stored name",
        "A declaration with `[was old]` is stored under the name `old`, so no other declaration"
        " can be. To use that name again, give the new declaration a stored name of its own.",
        "cell type User { about: String [was bio], bio: String }",
        "cell type User { about: String [was bio], bio: String [was bio_2] }",
    ),
    CodeInfo(
        "E381",
        "Misplaced former name",
        "`new [was old]` in a state machine renames a state that its transitions use. A former"
        " name with a cell, `[was Old.name]`, is only for slots, state machines and handlers.",
        "cell A { state o { reported [was flagged]  open -> closed } }",
        "cell A { state o { reported [was flagged]  open -> reported } }",
    ),
    CodeInfo(
        "E382",
        "Default of a field is not a literal",
        "Stored rows that lack a field are read with its default, so the default must be the same"
        " at every read. Compute other values in a migration.",
        "cell type User { joined: Int = now() }",
        "cell type User { joined: Int = 0 }",
    ),
    CodeInfo(
        "W383",
        "`on init()` does not run at startup",
        "A node calls `on init()` of the served cell only: the first with `on request`, else the"
        " first with a route, else the first with a handler. It does so at every start, so it is"
        " no place for changing stored data once.",
        "cell Api { on get() { 1 } } cell Seeds { on init() { 1 } }",
        "cell Api { on init() { Seeds.init() } } cell Seeds { on init() { 1 } }",
    ),
)
