"""An interpreter that keeps the outcome of each test in the source, such as `link.until > now`."""

from __future__ import annotations

from dataclasses import dataclass, field

from ...frontend import nodes as n
from ...frontend.declarations.settings import setting_read
from ..memory_model import values as v
from ..memory_model.context import Context
from ..smt import terms as t
from ..smt.terms import Term
from ..symbolic.execution import Execution
from ..symbolic.interpreter import Interpreter


@dataclass
class OutcomeLog:
    """The `outcomes` of tests, inner ones first, and the `settings` by the names of symbols."""

    outcomes: dict[Term, None] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)


class LoggingInterpreter(Interpreter):
    """The atoms of a formula would also include each check of a type or a length."""

    def __init__(self, context: Context, run: Execution, log: OutcomeLog) -> None:
        super().__init__(context, run)
        self._log = log

    def value(self, node: n.Node) -> v.Value:
        value = super().value(node)
        if isinstance(node, n.Binary | n.Call | n.Method) and value.truth.op != "constant":
            self._log.outcomes[value.truth] = None
        if setting := setting_read(node):
            for term in t.subterms([value.atom, value.number, value.truth, value.size]):
                if t.has_role(term, "unknown"):
                    self._log.settings[term.data.name] = setting
        return value
