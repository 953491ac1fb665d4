"""What the parts of the interpreter need from it."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from ....frontend import nodes as n
from ....resolve.code.bodies import Body
from ....resolve.code.scopes import Scopes, Var
from ..memory_model.context import Context
from ..memory_model.values import Value
from ..smt.terms import Term
from .execution import Execution
from .operators import Operators


@dataclass
class Frame:
    """A running handler or lambda. The lists have the path conditions of the jumps so far."""

    body: Body
    scopes: Scopes
    variables: dict[Var, Value]
    returns: list[tuple[Term, Value]] = field(default_factory=list)
    breaks: list[Term] | None = None
    continues: list[Term] = field(default_factory=list)


class Evaluator(Protocol):
    """See `Interpreter`."""

    ops: Operators
    frame: Frame

    @property
    def context(self) -> Context: ...

    @property
    def run(self) -> Execution: ...

    def value(self, node: n.Node) -> Value: ...

    def call(self, body: Body, args: Sequence[Value], node: n.Node) -> Value: ...

    def unknown_call(
        self, what: str, node: n.Node, bodies: Sequence[Body] | None = None
    ) -> Value: ...

    def branch(
        self, condition: Term, then: Callable[[], Value], otherwise: Callable[[], Value]
    ) -> Value: ...

    def leave(self, result: Value) -> Value: ...

    def bind(self, node: n.Node, value: Value) -> None: ...
