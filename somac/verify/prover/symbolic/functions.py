"""Builtins as uninterpreted functions, which `axioms.py` constrains."""

from collections.abc import Sequence

from ....frontend.catalogue.builtins import BUILTINS, has_trait
from ..memory_model import values as v
from ..smt import terms as t
from ..smt.terms import Path, Sort, Symbol, Term
from .execution import Execution

ROUNDINGS = ("half_up", "half_even", "half_down", "up", "down", "ceil", "floor")


def applied(run: Execution, name: str, args: Sequence[Term], types: v.Types) -> v.Value:
    """Call a builtin without effects on Ints and Strings. Equal arguments give equal results."""

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        is_result = not path and types in ((v.STRING,), (v.INT,), (v.BOOL,))
        return t.apply(Symbol("pure", name, path, "" if is_result else part), sort, *args, *at)

    is_total = has_trait(name, "total") and len(args) == BUILTINS[name].required_args
    if not is_total or any(arg.sort != "String" for arg in args):
        run.fail(fails(name, args))
    items = (v.STRING,) if has_trait(name, "splits") else v.ANY
    return v.symbolic(read, lambda path: items if path else types)


def fails(name: str, args: Sequence[Term]) -> Term:
    return t.apply(Symbol("pure", name, part="fails"), "Bool", *args)


def rounded(amount: Term, places: int, rounding: str) -> Term:
    """Return a number rounded to some decimal places, which is an Int for none."""
    if amount.sort == "Int":
        return amount
    # Counting the units in an Int would be exact, but z3 is slow at mixing Ints with fractions.
    return t.pure(f"round {rounding}", "Real" if places else "Int", amount, t.number(places))


def has_places(amount: Term, places: int) -> Term:
    """Return whether rounding to some places leaves a number as it is."""
    if amount.op == "constant":
        return t.boolean(amount.data * 10**places % 1 == 0)
    is_whole = amount.sort == "Int" or amount.op == "to_real"
    return t.TRUE if is_whole else t.pure("has_places", "Bool", amount, t.number(places))


def rank(atom: Term) -> Term:
    """Return the position of a String in their order. For a DateTime, it is its microseconds."""
    return t.pure("rank", "Real", atom)


def is_time(atom: Term) -> Term:
    """Return whether a String is a DateTime in its canonical form."""
    return t.pure("is_time", "Bool", atom)


def new_uuid(run: Execution) -> Term:
    return t.apply(Symbol("unknown", run.new_name(), part="uuid"), "String", *run.bound)


def key_number(key: Term) -> Term:
    return key.args[0] if key.op == "text" else t.pure("key_number", "Int", key)
