"""Describes what a proof assumes about stored data, for `somart/core/rules/assumptions.py`."""

import json
from collections.abc import Iterable
from fractions import Fraction

from ....frontend import nodes as n
from ....resolve.stored.stored_names import stored_name, stored_names
from ..memory_model.context import Context
from ..memory_model.tables import Table
from ..smt.terms import Term


def stored_facts(
    context: Context,
    lemmas: Iterable[tuple[str, Term]],
    rules: Iterable[str],
    cone: Iterable[str],
    uses_unique: bool,
) -> str:
    """Return JSON with the lemmas and rules that a proof uses, and the types of its `cone`."""
    tables = [context.tables.by_name[name] for name in sorted(cone)]
    typed = (lemma for lemma in tables if lemma.kind in ("slot", "log", "jobs"))
    return json.dumps(
        {
            "tables": {lemma.name: [lemma.kind, *_stored(context, lemma)] for lemma in tables},
            "types": {
                lemma.name: own
                for lemma in typed
                if (own := context.types.restricted(lemma)) or _key_types(lemma)
            },
            "lemmas": [(text, formula_of(context, lemma)) for text, lemma in lemmas],
            "rules": list(rules),
            "unique": uses_unique,
        }
    )


def _stored(context: Context, table: Table) -> tuple[str, object]:
    """Return a table's stored name, with its key types, renamed states or the jobs' parameters."""
    names, owner = stored_names(context.program), context.tables.owners[table.name]
    if isinstance(owner, n.Slot):
        return names.of(table.cell, owner), _key_types(table)
    if isinstance(owner, n.Machine):
        return names.of(table.cell, owner), {stored_name(one): one.name for one in owner.renamed}
    for body in context.graph.bodies:
        if body.root is owner and body.handler is not None:
            return names.of(table.cell, body.handler), body.params
    return names.path(table.cell), None


def _key_types(table: Table) -> object:
    return "Int" if table.has_int_keys else table.components


def formula_of(context: Context, term: Term) -> object:
    """Return a term in the form that `somart/core/rules/formulas.py` evaluates."""
    data, args = term.data, [formula_of(context, arg) for arg in term.args]
    match term.op:
        case "constant" if isinstance(data, Fraction):
            return ["to_real", data.numerator, data.denominator]
        case "constant":
            variant = context.program.variants.get(data)
            return data if variant is None else variant.decl.name
        case "variable":
            return ["variable", data]
        case "apply" if data.role == "column":
            return ["column", data.name, data.path, data.part, *args]
        case "apply":
            return [data.name + data.part, *args]
    return [term.op, *args]
