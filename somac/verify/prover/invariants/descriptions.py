"""Renders lemmas, and the values of a counterexample, in the notation of the language."""

import json
from collections.abc import Iterable, Iterator, Mapping
from fractions import Fraction

from ..memory_model.state import HAS
from ..memory_model.tables import Table
from ..memory_model.values import ANY
from ..smt import terms as t
from ..smt.solver import Script, Solver
from ..smt.terms import ITEM, Term
from ..symbolic.times import SCALES

_OR, _AND, _COMPARISON, _SUM, _PRODUCT, _ATOM = range(6)
_OPERATORS = {"product": "*", "remainder": "%"}


class LemmaPrinter:
    """Prints terms. Sums and the tables that exist only in proofs have no exact notation."""

    def __init__(self, tables: Mapping[str, Table]) -> None:
        self._tables = tables

    def lemma(self, facts: Iterable[Term]) -> str:
        """Return the statement that the facts never hold together."""
        return self._text(t.not_(t.and_(*facts)), _OR)

    def _text(self, term: Term, level: int) -> str:
        text, own = self._leveled(term)
        return text if own >= level else f"({text})"

    def _leveled(self, term: Term) -> tuple[str, int]:
        negated = term.op == "not"
        inner = term.args[0] if negated else term
        if inner.op in ("and", "or"):
            word, level = ("&&", _AND) if (inner.op == "and") != negated else ("||", _OR)
            parts = [t.not_(arg) if negated else arg for arg in self._without_guards(inner)]
            if len(parts) == 1:
                return self._leveled(parts[0])
            return f" {word} ".join(self._text(part, level) for part in parts), level
        if inner.op in ("=", "<="):
            a, b = (self._text(arg, _SUM) for arg in inner.args)
            if inner.op == "=":
                return f"{a} {'!=' if negated else '=='} {b}", _COMPARISON
            if inner.args[0].op == "constant":
                return f"{b} {'<' if negated else '>='} {a}", _COMPARISON
            return f"{a} {'>' if negated else '<='} {b}", _COMPARISON
        if inner.op == "apply" and inner.data.part in ANY:
            test = "!=" if negated else "=="
            if inner.data.part == "Unit":
                return f"{self.location(inner)} {test} ()", _COMPARISON
            return f'type_of({self.location(inner)}) {test} "{inner.data.part}"', _COMPARISON
        return (f"!{self._text(inner, _ATOM)}", _ATOM) if negated else self._value(term)

    def _without_guards(self, term: Term) -> list[Term]:
        """Drop the tests that an entity has a row, which `get_status` includes."""
        states = {
            (operand.data.name, operand.args[0])
            for arg in term.args
            if arg.op == "="
            for operand in arg.args
            if self._is_status(operand)
        }
        tests = ((arg, arg.args[0] if arg.op == "not" else arg) for arg in term.args)
        return [
            arg
            for arg, test in tests
            if not (t.has_role(test, "column") and (test.data.name, test.args[0]) in states)
        ]

    def _is_status(self, term: Term) -> bool:
        return t.has_role(term, "column") and self._tables[term.data.name].kind == "machine"

    def _value(self, term: Term) -> tuple[str, int]:
        args = term.args
        match term.op:
            case "constant":
                return literal(term.data), _ATOM
            case "variable":
                return term.data, _ATOM
            case "to_real" | "to_int" | "text":
                return self._leveled(args[0])
            case "+":
                return " + ".join(self._text(a, _SUM) for a in args).replace("+ -1 * ", "- "), _SUM
            case "*":
                return " * ".join(self._text(arg, _PRODUCT) for arg in args), _PRODUCT
            case "ite":
                return self._choice(*args), _ATOM
            case "sum":
                name, body = self._text(args[0], _OR), args[1]
                is_count = body.op == "ite" and body.args[1:] == (t.ONE, t.ZERO)
                word, body = ("count", body.args[0]) if is_count else ("sum", body)
                return f"{word}({name} => {self._text(body, _OR)})", _ATOM
            case "apply" if t.is_concat(term):
                return " + ".join(self._text(arg, _PRODUCT) for arg in args), _SUM
            case "apply" if term.data.role == "column":
                return _measured(term, self.location(term)), _ATOM
        name = "idiv" if term.op == "div" else term.data.name
        if name in _OPERATORS:
            return f" {_OPERATORS[name]} ".join(self._text(arg, _ATOM) for arg in args), _PRODUCT
        if name.startswith("component "):
            return f"{self._text(args[0], _ATOM)}[{name.split()[1]}]", _ATOM
        name = {"tuple": "", "key_number": "to_int"}.get(name, name.partition(" ")[0])
        return f"{name}({', '.join(self._text(arg, _OR) for arg in args)})", _ATOM

    def _choice(self, condition: Term, a: Term, b: Term) -> str:
        if t.has_role(condition, "column") and t.has_role(a, "column"):
            if self._is_status(a):
                return self.location(a)
            if (condition.data.name, condition.args) == (a.data.name, a.args) and not a.data.path:
                return f"({self._text(a, _ATOM)} ?? {self._text(b, _SUM)})"
        test, then, otherwise = (self._text(term, _OR) for term in (condition, a, b))
        return f"(if {test} {{ {then} }} else {{ {otherwise} }})"

    def location(self, term: Term, keys: list[str] | None = None) -> str:
        """Return the expression that reads a column."""
        key, *positions = keys or [self._text(arg, _OR) for arg in term.args] or [""]
        if term.data.role != "column":
            return f"{term.data.name}({key}){''.join(term.data.path)}"
        table = self._tables[term.data.name]
        name = table.name if table.kind in ("slot", "log") else f"<{table.name}>"
        if term.data.part == HAS:
            return f"{name}.has({key})"
        text = f"get_status({key})" if table.kind == "machine" else f"{name}.get({key})"
        for step in term.data.path:
            text += f"[{positions.pop(0)}]" if step == ITEM else step
        return f"{text}.has({positions[0]})" if positions else text


def literal(value: object) -> str:
    if isinstance(value, Fraction):
        return str(value.numerator if value.denominator == 1 else float(value))
    return json.dumps(value, ensure_ascii=False)


class Model:
    """The values in the solver's current counterexample."""

    def __init__(self, solver: Solver, script: Script) -> None:
        self._solver, self._script = solver, script
        codes = solver.values([script.name(term) for term in script.literals])
        self._strings = {code: term.data for code, term in zip(codes, script.literals, strict=True)}
        self._invented = 0
        self._values: dict[Term, Fraction] = {}
        for scale in SCALES.values():
            for term in (term for term in script.terms if t.is_call(term, scale.to_number)):
                if text := scale.text(int(self._code(term))):
                    self._strings.setdefault(self._code(term.args[0]), text)

    def value(self, term: Term) -> object:
        """Return the value of a term that occurs in the script, or of a constant."""
        if term.op == "constant":
            return term.data
        found = self._code(term)
        if term.sort != "String":
            return (
                bool(found) if term.sort == "Bool" else int(found) if term.sort == "Int" else found
            )
        if found not in self._strings:
            self._invented += 1
            self._strings[found] = f"id{self._invented}"
        return self._strings[found]

    def _code(self, term: Term) -> Fraction:
        if term not in self._values:
            self._values[term] = self._solver.values([self._script.name(term)])[0]
        return self._values[term]

    def deciding(self, formula: Term) -> Iterator[Term]:
        """Yield the subterms on which the value of a formula depends in this counterexample."""
        tests = [x for x in t.subterms([formula]) if x.sort == "Bool"]
        codes = self._solver.values(list(map(self._script.name, tests)))
        self._values.update(zip(tests, codes, strict=True))
        seen = {formula}
        for term in (pending := [formula]):  # The list grows during iteration.
            args = term.args
            if term.op == "ite":
                taken = args[1 if self.value(args[0]) else 2]
                args = (args[0], taken)
            elif term.op in ("and", "or") and self.value(term) == (term.op == "or"):
                args = tuple(x for x in args if self.value(x) == self.value(term))[:1]
            pending += (x for x in dict.fromkeys(args) if x not in seen)
            seen.update(args)
            yield term

    def key(self, term: Term) -> str:
        """Return a key as source text: a tuple, an Int, or else a String."""
        for one in self._script.terms:
            if (one.op == "text" or t.is_call(one, "tuple")) and self._code(one) == self._code(
                term
            ):
                parts = ", ".join(literal(self.value(arg)) for arg in one.args)
                return parts if one.op == "text" else f"({parts})"
        return literal(self.value(term))

    def knows(self, term: Term) -> bool:
        return term.op == "constant" or term in self._script


def _measured(column: Term, location: str) -> str:
    """Return the expression for a column, which may be the size of the value at `location`."""
    return f"len({location})" if column.data.part == "size" else location
