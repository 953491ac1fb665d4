"""The connection to z3, which receives quantifier-free linear formulas as SMT-LIB text."""

import re
from collections.abc import Callable, Iterable, Sequence
from fractions import Fraction
from typing import Any, Literal

lazy import z3  # type: ignore[import-untyped]

from ..budget import WorkBudget
from ..limits import QUERY_RESOURCES
from .terms import Sort, Term, is_call, number

Outcome = Literal["sat", "unsat", "unknown"]

UNAVAILABLE = "z3 cannot be loaded"

_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,3999}")
_TOKEN = re.compile(r"[()]|[^\s()]+")
_OPTIONS = f"""
(set-option :produce-unsat-cores true)
(set-option :model.completion true)
(set-option :combined_solver.solver2_unknown 0)
(set-option :rlimit {QUERY_RESOURCES})
"""


_PRELUDE = """
(declare-sort Atom 0)
(declare-fun text (Int) Atom)
(declare-fun is_number (Atom) Bool)
(declare-fun index (Atom) Int)
"""
"""Strings are atoms. `is_number` and `index` tell the texts of Ints and other literals apart."""


class Script:
    """Declarations and assertions in SMT-LIB, with a name for each term."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.literals: list[Term] = []
        self._names: dict[Term, str] = {}
        self._functions: dict[object, str] = {}

    def name(self, term: Term) -> str:
        """Return the name of a closed term without sums, and define it if it is new."""
        found = self._names.get(term)
        if found is None:
            found = self._expression(term)
            if term.args:
                name = f"t{len(self._names)}"
                self.lines.append(f"(define-const {name} {_sort(term.sort)} {found})")
                found = name
            self._names[term] = found
        return found

    def require(self, term: Term) -> None:
        self.lines.append(f"(assert {self.name(term)})")

    @property
    def terms(self) -> list[Term]:
        """The terms that have a name, each after its arguments."""
        return list(self._names)

    def __contains__(self, term: Term) -> bool:
        return term in self._names

    def _expression(self, term: Term) -> str:
        if term.op == "constant":
            return self._constant(term)
        args = " ".join([self.name(arg) for arg in term.args])
        if term.op == "text":
            return self._text(args)
        if is_call(term, "key_number"):
            return f"(index {args})"
        if term.op != "apply":
            return f"({term.op} {args})"
        sorts = [arg.sort for arg in term.args]
        key = (term.data, term.sort, *sorts)
        if key not in self._functions:
            self._functions[key] = f"f{len(self._functions)}"
            signature = f"({' '.join(map(_sort, sorts))}) {_sort(term.sort)}"
            self.lines.append(f"(declare-fun {self._functions[key]} {signature})")
        return f"({self._functions[key]} {args})" if args else self._functions[key]

    def _text(self, amount: str) -> str:
        text = f"(text {amount})"
        self.lines.append(f"(assert (and (is_number {text}) (= (index {text}) {amount})))")
        return text

    def _constant(self, term: Term) -> str:
        value = term.data
        if term.sort == "Bool":
            return "true" if value else "false"
        if term.sort == "String":
            self.literals.append(term)
            if _INTEGER.fullmatch(value):
                return self._text(self._constant(number(int(value))))
            name, index = f"a{len(self.literals)}", len(self.literals)
            self.lines.append(f"(declare-const {name} Atom)")
            self.lines.append(f"(assert (and (not (is_number {name})) (= (index {name}) {index})))")
            return name
        digits = str(abs(value.numerator))
        if term.sort == "Real":
            digits = f"(/ {digits}.0 {value.denominator}.0)"
        return f"(- {digits})" if value < 0 else digits


def _sort(sort: Sort) -> str:
    return "Atom" if sort == "String" else sort


class SolverError(Exception):
    """z3 is unavailable or has failed, so nothing is known about the query."""


class Solver:
    """One instance of z3, which is replaced after a failure."""

    def __init__(self, budget: WorkBudget | None = None) -> None:
        self.budget = budget or WorkBudget()
        self._context: Any = None
        self._resources = 0
        self.spent = 0
        """The resources that have been used so far."""

    def _charge(self, resources: int) -> None:
        self.spent += resources
        self.budget.spent += resources

    def recall[T](self, inputs: Callable[[], object], work: Callable[[], T]) -> T:
        """Return the result of `work`, which loads its own script and depends only on `inputs`.

        A solver with a cache may skip it, and then has nothing loaded. The result must be JSON,
        and is not cached if it is None.
        """
        return work()

    def _send(self, commands: str) -> str:
        try:
            new_context = z3.Context
        except Exception as error:  # it raises its own type if the shared library does not load
            raise SolverError(f"{UNAVAILABLE}: {error}") from error
        if self._context is None:
            z3.set_param("ctrl_c", False)  # z3 would swallow the signal, and answer "unknown"
            self._context, commands = new_context(), f"{_OPTIONS}{_PRELUDE}(push)(push){commands}"
        try:
            return str(z3.Z3_eval_smtlib2_string(self._context.ref(), commands))
        except z3.Z3Exception as error:
            # Any command can reach the resource limit, and the assertion stack is then undefined.
            self._charge(QUERY_RESOURCES)
            self._context, self._resources = None, 0
            raise SolverError("the solver gave up") from error

    def load(self, script: Script, formulas: Iterable[str], flags: Iterable[str] = ()) -> None:
        """Replace all declarations and assertions. The formulas may use further Boolean `flags`."""
        declared = (f"(declare-const {flag} Bool)" for flag in flags)
        asserted = (f"(assert {formula})" for formula in formulas)
        text = "\n".join(("(pop 2)(push)", *script.lines, *declared, *asserted, "(push)"))
        self._charge(len(text) // 3)
        self._begin(text)

    def _begin(self, script: str) -> None:
        self._send(script)

    def _query(self, command: str) -> tuple[str, int]:
        """Return the reply to a command, and the resources used since the previous one."""
        reply, _, total = self._send(f"{command}(get-info :rlimit)").rpartition("(:rlimit")
        before, self._resources = self._resources, int(total.strip(") \n"))
        return reply.strip(), self._resources - before

    def _reply(self, command: str) -> str:
        reply, cost = self._query(command)
        self._charge(cost)
        return reply

    def check(self, formula: str, assuming: Sequence[str] = ()) -> Outcome:
        """Decide whether a formula can hold along with what is loaded."""
        query = f"(pop)(push)(assert {formula})(check-sat-assuming ({' '.join(assuming)}))"
        outcome = self._reply(query)
        return "sat" if outcome == "sat" else "unsat" if outcome == "unsat" else "unknown"

    def core(self) -> list[str]:
        """Return assumptions that suffice for the last outcome, which was "unsat"."""
        return self._reply("(get-unsat-core)").strip("()\n").split()

    def values(self, names: Sequence[str]) -> list[Fraction]:
        """Return the values of terms after the outcome "sat". Booleans and atoms are numbered."""
        tokens = _TOKEN.findall(self._reply(f"(get-value ({' '.join(names)}))")) if names else []
        tokens.reverse()
        found: list[Fraction] = []
        for _ in names:
            del tokens[-1 if found else -2 :]
            _skip(tokens)
            found.append(_read(tokens))
            tokens.pop()
        return found


def _skip(tokens: list[str]) -> None:
    if tokens.pop() == "(":
        while tokens[-1] != ")":
            _skip(tokens)
        tokens.pop()


def _read(tokens: list[str]) -> Fraction:
    token = tokens.pop()
    if token != "(":
        token = token.removeprefix("Atom!val!")
        return Fraction({"true": 1, "false": 0}.get(token, token))
    found = -_read(tokens) if tokens.pop() == "-" else _read(tokens) / _read(tokens)
    tokens.pop()
    return found
