"""Models what the runtime does for a workflow's run (`somart/core/workflows/workflow.py`)."""

from collections.abc import Callable, Iterator

from ....frontend import nodes as n
from ....frontend.catalogue.builtins import Builtin
from ....frontend.declarations.foreign_keys import REFERENCES
from ....frontend.program import sections
from ....resolve.code.bodies import Body, rule_body
from ....resolve.data_flow.rule_reads import rule_reads
from ..memory_model import values as v
from ..memory_model.context import Context
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import Term
from .execution import Execution, Progress, Unmodelled
from .interpreter import Interpreter


def may_be_failed_request(result: Value) -> Term:
    """Return the condition that the runtime may take the result of a job for a failure."""
    fields = (v.field_of(result, name).is_(*v.PRESENT) for name in ("error", "url", "_status"))
    return t.and_(result.is_(v.MAP), t.or_(*fields))


class RunOperations:
    """The operations in one transaction. `reject` fails it with a status below 500."""

    def __init__(self, code: Interpreter, reject: Callable[[Term], None]) -> None:
        self._code, self._reject = code, reject
        self._assigned: list[tuple[str, Term, Term, Value]] = []

    def perform(self, builtin: Builtin, node: n.Call, is_repeated: bool) -> Value:
        """Return the result of an operation. One that `is_repeated` stands in a loop."""
        code, run = self._code, self._code.run
        args = [code.value(arg) for arg in node.args]
        if not all(arg.cases for arg in args):
            return v.NOTHING
        match builtin.name.split()[1], args:
            case ("start" | "check_cancel", _) if run.caller:
                self._reject(run.fresh("Bool"))
            case "check", _:
                self._reject(t.and_(t.or_(*self._violations()), run.fresh("Bool")))
            case "accept", [_, result]:
                run.may_fail(may_be_failed_request(result))
            case "assign", [run_id, name, value]:
                variable = f"{node.machine} {name.literal}"
                if is_repeated:
                    self._assigned.append((variable, t.TRUE, t.EMPTY, v.NOTHING))
                else:
                    self._assigned.append((variable, run.alive, code.ops.text(run_id), value))
            case "assigned", [run_id, name, before]:
                return self._latest(f"{node.machine} {name.literal}", run_id, before)
        return run.unknown(builtin.result_types or v.ANY)

    def _latest(self, variable: str, run_id: Value, latest: Value) -> Value:
        for name, is_reached, key, value in self._assigned:
            if name == variable and value is v.NOTHING:
                latest = self._code.run.unknown()
            elif name == variable:
                is_own = t.eq(key, self._code.ops.text(run_id))
                latest = v.choice(t.and_(is_reached, is_own), value, latest)
        return latest

    def _violations(self) -> Iterator[Term]:
        """Yield the conditions under which an enforced rule may reject the writes so far."""
        context, run = self._code.context, self._code.run
        written = {id(context.tables.owners[write.table.name]) for write in run.now.writes}
        for cell in context.program.live:
            for rule in (rule for rule in sections(cell, n.DataRule) if rule.enforced):
                reads = rule_reads(context.program, cell, rule).reads
                if any(id(read.member) in written for read in reads):
                    may_hide_target = run.caller and REFERENCES in rule.annotations
                    is_exact = not (rule.of_changes or may_hide_target or run.bound)
                    yield _violation(context, run, rule_body(cell, rule)) if is_exact else t.TRUE


def _violation(context: Context, run: Execution, rule: Body) -> Term:
    check = Execution(run.new_name(), context.types, instant=True, now=Progress(run.now.state))
    try:
        result = Interpreter(context, check).call(rule, [check.unknown((v.STRING,))], rule.root)
    except Unmodelled, RecursionError:
        return t.TRUE
    run.tables_read |= check.tables_read
    return t.not_(t.and_(check.alive, result.is_(v.BOOL), result.truth))
