"""Checks the keys under [verify] in soma.toml, since a misspelled key would verify nothing.

`soma verify` checks the properties themselves. An unknown table is allowed, as it may refer to a
state machine of another program in the same folder, unless it resembles a known name.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from ...frontend import nodes as n
from ...frontend.base.spelling import misspelt, nearest
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import sections
from ...frontend.syntax.foreign_syntax import hints
from ...manifest import DATA_KEYS, REQUIRE_PROOF, VERIFY_KEYS, span_of_key
from ..context import CheckContext

AFTER_KEYS = frozenset({"eventually", "never"})


def check_verify_config(context: CheckContext) -> Iterator[Diagnostic]:
    """Check `[verify]`, then `[verify.MACHINE]` for each state machine."""
    machines = {m.name for c in context.program.all_cells for m in sections(c, n.Machine)}
    table = context.manifest.verify
    known = VERIFY_KEYS | DATA_KEYS | {REQUIRE_PROOF} | machines
    if "rules" in table and "rules" not in machines:
        yield hints()["removed-manifest-rules"].added_to(
            _unknown(context, "verify", "rules", known)
        )
        return
    yield from _section(context, "verify", table, known)
    for name in machines - VERIFY_KEYS:
        inner = table.get(name)
        if isinstance(inner, dict):
            yield from _section(context, f"verify.{name}", inner, VERIFY_KEYS)


def _section(
    context: CheckContext, section: str, table: Mapping[str, Any], known: frozenset[str]
) -> Iterator[Diagnostic]:
    for key, value in table.items():
        if key not in known and (not isinstance(value, dict) or misspelt(key, known)):
            yield _unknown(context, section, key, known)
    after = table.get("after", {})
    if not isinstance(after, dict):
        return
    for state, rules in after.items():
        if isinstance(rules, dict):
            for key in rules:
                if key not in AFTER_KEYS:
                    yield _unknown(context, f"{section}.after.{state}", key, AFTER_KEYS)


def _unknown(context: CheckContext, section: str, key: str, known: frozenset[str]) -> Diagnostic:
    near = nearest(key, known)
    source = context.manifest.source
    return Diagnostic(
        "E281",
        Severity.ERROR,
        f"soma.toml: unknown key `{key}` in [{section}]",
        None if source is None else span_of_key(source, section, key),
        hint=f"did you mean '{near}'?" if near else None,
        fix=f"write `{near}`" if near else f"remove `{key}`",
    )
