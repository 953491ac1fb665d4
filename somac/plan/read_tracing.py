"""Evaluates a handler and its helpers symbolically, to find the terms of all that they read."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from itertools import product

from somart.core.model import query as q
from somart.core.model import read_plan as r
from somart.core.model.index_spec import partial_row
from somart.core.model.query import Comparison, Junction, Split

from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.builtins import (
    BUILTINS,
    FURTHER_FORMS,
    SETTING,
    TEXT_SEARCH,
    Effect,
    std_name,
)
from ..frontend.catalogue.slot_operations import HIDDEN_FIELDS
from ..resolve.access.policies import bypasses
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.effects import Operation
from ..resolve.code.name_resolution import BuiltinCall, HandlerCall, LocalCall
from ..resolve.code.page_parts import only_draws
from ..resolve.code.scopes import Var
from ..resolve.code.string_tables import LazyEntries, table_entries
from .code import Source
from .columns import Term
from .conditions import Condition
from .pipelines import Instance, ProgramPipelines
from .policy_filters import PolicyFilter, Reading
from .read_lists import Collections
from .read_slots import SlotReads
from .read_terms import (
    Function,
    Listed,
    PendingQuery,
    Record,
    Symbol,
    TermBuilder,
    Unplannable,
    choice,
)
from .stages import Stage

EARLY_BUILTINS = frozenset(
    std_name(builtin)
    for builtin in (*BUILTINS.values(), *FURTHER_FORMS.values())
    if builtin.runs_early
)

READING = Effect.READ_SLOT | Effect.READ_STATE

Variables = dict[Var | None, Symbol]


class Trace:
    """The state of tracing one handler."""

    def __init__(self, pipelines: ProgramPipelines) -> None:
        self.pipelines, self.code = pipelines, pipelines.code
        self.build = TermBuilder()
        self.collections = Collections(self.build)
        self.slots = SlotReads(self.code, self.build, partial(self.call, as_system=True))

    def call(
        self,
        body: Body,
        args: Sequence[Symbol],
        instance: Instance | None = None,
        as_system: bool = False,
    ) -> Symbol:
        """Return the result of a handler. Raises Unplannable."""
        is_opaque = only_draws(self.code.program, body)
        if is_opaque or body.handler is None or id(body.root) in self.code.recursive:
            if self.code.effects.summary(body) & READING:
                raise Unplannable(f"'{body.name}' reads recursively")
            return self.build.add(r.UNKNOWN, f"the result of '{body.name}'")
        frame = _Frame(self, instance or self.pipelines.of(body), {})
        omitted = [
            frame.value(node) if (node := self.code.default(param)) else self.build.unknown(param)
            for param in body.handler.params[len(args) :]
        ]
        params = self.code.resolution.scopes(body).function.variables
        frame.variables.update(zip(params, (*args, *omitted), strict=False))
        return self.with_rights(as_system or bypasses(body), lambda: frame.result(body.root))

    def with_rights(self, as_system: bool, trace: Callable[[], Symbol]) -> Symbol:
        outer = self.slots.is_restricted
        self.slots.is_restricted = outer and not as_system
        value, self.slots.is_restricted = trace(), outer
        return value


class _Frame:
    """One call of a handler or a lambda."""

    def __init__(self, trace: Trace, instance: Instance, variables: Variables) -> None:
        self._trace, self._code, self._build = trace, trace.code, trace.build
        self._instance, self._body = instance, instance.body
        self._scopes = trace.code.resolution.scopes(instance.body)
        self.variables = variables
        self._returns: list[tuple[tuple[int, ...], Symbol]] = []
        self._has_left = False
        """Whether the current path has returned, failed or left its iteration."""

    def result(self, root: n.Node) -> Symbol:
        build, outer = self._build, self._build.tests
        value = self.value(root)
        if self._returns:
            build.tests = outer
            value = self._returns.pop()[1] if self._has_left else value
        for tests, returned in reversed(self._returns):
            value = choice(build.all_of(*tests[len(outer) :]), returned, value)
        return value

    def value(self, node: n.Node) -> Symbol:
        """Trace a node, as `codegen/lowering/queries.py` lowers it."""
        self._build.count_step()
        instance, source = self._instance, self._code.source(self._body, node)
        if source is not None:
            value = self._query(node, source)
        elif id(node) in instance.stages:
            rows, stage = instance.stages[id(node)]
            value = self._staged(self.value(rows), stage, tuple(map(self.value, stage.args)))
        elif isinstance(node, (n.Stmt, n.Block)):
            value = self._statement(node)
        else:
            value = self._expression(node)
        if (run := instance.runs.get(id(node))) is None:
            return value
        value = self._staged(value, run.last, ()) if run.last else value
        is_scan = source is not None and not (run.last or run.pipelines[0].policies)
        return self._build.each_branch(value, partial(self._trace.slots.run, is_scan=is_scan))

    # --- control flow -----------------------------------------------------------------------------

    def _statement(self, node: n.Stmt | n.Block) -> Symbol:
        build = self._build
        value: Symbol = build.unit
        match node:
            case n.Block(statements):
                for statement in statements:
                    value = value if self._has_left else self.value(statement)
            case n.Let() | n.Assign():
                assigned, is_plain = self.value(node.value), getattr(node, "op", "=") == "="
                self.variables[self._scopes.var(node)] = (
                    assigned if is_plain else build.unknown(node)
                )
            case n.Return(result):
                value = self.value(result)
                self._returns.append((build.tests, value))
                self._has_left = True
            case n.If():
                value = self._if(node)
            case n.For() | n.While():
                self._loop(node)
                value = build.unknown(node)
            case n.Break() | n.Continue():
                self._has_left = True
            case n.Require(constraint, _, refusal):
                test = build.term(self.value(constraint))
                if refusal is not None:
                    build.under((build.negated(test),), partial(self.value, refusal.value))
                build.tests += (test,)
                self._has_left = test == build.false
            case n.ExprStmt(expression) | n.Ensure(expression):
                value = self.value(expression)
        return value

    def _if(self, node: n.If) -> Symbol:
        then, otherwise = (partial(self.value, x or n.Unit()) for x in (node.then, node.otherwise))
        return self._branch(self._build.term(self.value(node.condition)), then, otherwise)

    def _branch(self, test: int, *branches: Callable[[], Symbol]) -> Symbol:
        """Trace two branches, and merge those that reach their ends."""
        build, tests, variables, ends = self._build, self._build.tests, self.variables, []
        if test in (build.true, build.false):
            return branches[test == build.false]()
        for holds, branch in zip((test, build.negated(test)), branches, strict=True):
            build.tests, self.variables, self._has_left = (*tests, holds), dict(variables), False
            value = branch()
            if not self._has_left:
                ends.append((value, build.tests, self.variables))
        self._has_left = not ends
        if len(ends) < 2:
            value, build.tests, self.variables = ends[0] if ends else (value, tests, variables)
            return value
        (then, _, first), (otherwise, _, second) = ends
        merged = {var: choice(test, first[var], second[var]) for var in first if var in second}
        build.tests, self.variables = tests, first | second | merged
        return choice(test, then, otherwise)

    def _loop(self, node: n.For | n.While) -> None:
        def iterate(item: Symbol) -> Symbol:
            self.variables[self._scopes.var(node)] = item
            self.value(node.body)
            self.variables, self._has_left = self.variables | carried, False
            return item

        items = self.value(node.iterable) if isinstance(node, n.For) else self._build.unknown(node)
        carried = {
            self._scopes.var(one): self._build.add(r.UNKNOWN, f"`{one.name}`, changed in a loop")
            for one in walk(node.body)
            if isinstance(one, n.Assign)
        }
        self.variables.update(carried)
        if isinstance(node, n.While):
            self.value(node.condition)
        self._trace.collections.mapped(items, iterate)

    def _arms(self, subject: Symbol, arms: Sequence[n.Arm]) -> Symbol:
        build = self._build
        if not arms:
            return build.unit
        tests = [self._matches(subject, pattern) for pattern in arms[0].patterns]
        test = build.add(r.OR, None, *tests) if tests[1:] else tests[0]
        test = build.all_of(test, build.term(self.value(arms[0].guard or n.Bool(True))))
        rest = partial(self._arms, subject, arms[1:])
        return self._branch(test, partial(self.value, arms[0].body), rest)

    def _matches(self, subject: Symbol, pattern: n.Pattern) -> int:
        build = self._build
        match pattern:
            case n.Binding() | n.Wildcard():
                self.variables[self._scopes.var(pattern)] = subject
                return build.true
            case n.LiteralPattern(literal):
                return self._equal(subject, self.value(literal))
            case n.VariantPattern(name, _, "unit"):
                return self._equal(subject, self.value(n.Name(name, span=pattern.span)))
            case n.MapPattern(fields):
                for name, part in fields:
                    self._matches(build.field(subject, name), part)
            case n.ListPattern(items):
                for at, part in enumerate(items):
                    self._matches(build.field(subject, at), part)
        return build.unknown(pattern)

    # --- expressions ------------------------------------------------------------------------------

    def _expression(self, node: n.Node) -> Symbol:
        build = self._build
        match node:
            case n.Int(value) | n.Bool(value) | n.Float(value) | n.Duration(value):
                return build.constant(value)
            case n.Unit():
                return build.unit
            case n.Str():
                return self._string(node)
            case n.Name(name) if variant := self._code.program.variants.get(name):
                return build.add(r.VARIANT, (variant.type_name, name))
            case n.Name() if (var := self._scopes.var(node)) and var in self.variables:
                return self.variables[var]
            case n.Lambda():
                return Function(partial(self._apply, node, dict(self.variables)))
            case n.ListLit(items):
                return Listed(tuple(map(self.value, items)))
            case n.Record(_, fields):
                return Record({name: self.value(field) for name, field in fields})
            case n.Not(operand) | n.Unary("!", operand):
                return build.negated(self.value(operand))
            case n.Binary():
                return self._binary(node)
            case n.Match(subject, arms):
                return self._arms(self.value(subject), arms)
            case n.Call():
                return self._call(node)
            case n.Field() | n.Method():
                return self._access(node)
        for child in children(node):  # among them that of `try`, whose failure ends no path
            build.under((), partial(self.value, child))
            self._has_left = False
        return build.unknown(node)

    def _string(self, node: n.Str) -> int:
        parts = self._scopes.parts(node)
        if all(isinstance(part, str) for part in parts):
            return self._build.constant("".join(map(str, parts)))
        nodes = (n.Str(x, (x,)) if isinstance(x, str) else x.expr or n.Unit() for x in parts)
        return self._build.add(r.TEXT, None, *map(self.value, nodes))

    def _apply(self, function: n.Lambda, captured: Variables, argument: Symbol) -> Symbol:
        variables = {**captured, self._scopes.var(function): argument}
        return _Frame(self._trace, self._instance, variables).result(function.body)

    def _equal(self, left: Symbol, right: Symbol) -> int:
        build = self._build
        return build.is_unit(left) if right == build.unit else build.add(r.CALL, "==", left, right)

    def _binary(self, node: n.Binary) -> Symbol:
        build, op, left = self._build, node.op, self.value(node.left)
        if op in (r.AND, r.OR):
            test = build.term(left) if op == r.AND else build.negated(left)
            right, self._has_left = build.under((test,), partial(self.value, node.right)), False
            return build.add(op, None, left, right)
        if op == "??":
            value = self._branch(build.is_unit(left), partial(self.value, node.right), lambda: left)
            return build.coalesced(value)
        right = self.value(node.right)
        if op in ("==", "!="):
            equal = self._equal(left, right)
            return equal if op == "==" else build.negated(equal)
        kind = self._code.types.of(node).kind
        if op == "+" and kind == "String":
            return build.add(r.TEXT, None, left, right)
        is_known = build.is_given(left, right) or (op in r.SQL_OPERATORS and kind == "Int")
        return build.add(r.CALL, op, left, right) if is_known else build.unknown(node)

    def _access(self, node: n.Field | n.Method) -> Symbol:
        build, operation = self._build, self._code.effects.at(self._body, node)
        if operation is not None and operation.slot is not None:
            return self._slot_operation(operation)
        target, *args = map(self.value, (node.target, *getattr(node, "args", ())))
        is_list = self._code.types.of(node.target).kind == "List"
        if node.name in ("first", "last") and is_list:
            return self._builtin(node, node.name, [target])
        if isinstance(node, n.Field) and (
            node.name not in HIDDEN_FIELDS or self._code.types.field_access(node) == "entry"
        ):
            return build.field(target, node.name)
        if node.name in (n.INDEX, n.ARGUMENT, "get") and args:
            op, key, _ = build.terms[build.term(args[0])]
            if node.name == n.ARGUMENT and isinstance(target, Record):
                return build.field(target, "val" if key else "acc")
            if op == r.CONSTANT and type(key) in (int, str):
                return build.field(target, key)
        return build.unknown(node)

    def _slot_operation(self, operation: Operation) -> Symbol:
        slots, slot, name = self._trace.slots, operation.slot, operation.name
        assert slot is not None
        if name in ("get", "has", n.INDEX) and operation.args:
            return slots.row(slot, self.value(operation.args[0]), r.HAS if name == "has" else r.ROW)
        if name == "len":
            slots.size(slot)
        elif name != "backend":
            raise Unplannable(f"it uses `{slot[1].name}.{name}`")
        return self._build.unknown(operation.node)

    def _call(self, node: n.Call) -> Symbol:
        if entries := table_entries(node):
            return Record(LazyEntries(entries, lambda key: self.value(entries[key])))
        target, arguments = self._code.call(self._body, node)
        args, operation = list(map(self.value, arguments)), self._code.effects.at(self._body, node)
        if isinstance(target, HandlerCall):
            return self._trace.call(target.body, args, self._instance.calls.get(id(node)))
        if operation is not None and operation.effects & Effect.READ_STATE:
            return self._trace.slots.state(operation, args)
        if isinstance(target, BuiltinCall):
            name = target.builtin.name
            if target.builtin is FURTHER_FORMS.get(name):  # a plan names the function to call
                name = std_name(target.builtin)
            return self._builtin(node, name, args)
        if isinstance(target, LocalCall):
            if not isinstance(function := self.variables.get(target.var), Function):
                raise Unplannable(f"it calls `{target.var.name}`, which may be any lambda")
            return function.call(args[0] if len(args) == 1 else Listed(tuple(args)))
        return self._build.unknown(node)

    def _builtin(self, node: n.Node, name: str, args: list[Symbol]) -> Symbol:
        build = self._build
        if name == SETTING.name:
            return build.add(r.SETTING, build.terms[build.term(args[0])].detail)
        if name == "to_string":
            return build.add(r.TEXT, None, *args)
        is_early = (name in EARLY_BUILTINS or name == "range") and build.is_given(*args)
        if is_early or (args and name in BUILTINS and BUILTINS[name].runs_in_sql):
            return build.add(r.CALL, name, *args)
        return self._trace.collections.call(node, name, args)

    # --- queries ----------------------------------------------------------------------------------

    def _query(self, node: n.Node, source: Source) -> Symbol:
        build, slots, instance = self._build, self._trace.slots, self._instance
        run = instance.runs.get(id(node))
        pipelines = run.pipelines if run else instance.deferred.get(id(node))
        policies = pipelines[0].policies if pipelines and slots.is_restricted else ()
        readable = partial(self._readable, policies)
        query = PendingQuery(source, readable, build.true, policies=policies)
        return query if pipelines else slots.run(query, is_scan=True)

    def _readable(self, policies: Sequence[PolicyFilter], own: int) -> int:
        """Return the condition of the policies, for a query with its `own` one."""
        build, caller, parts = self._build, self._trace.slots.caller, []
        for planned in policies:
            policy, fixed = planned.policy, self._trace.slots.fixed_values([planned], own)
            reading = partial(self._reading, policy.body, planned.readings, fixed)
            part = self._trace.with_rights(True, reading)
            is_anonymous = build.is_unit(build.field(caller, "user"))
            parts.append(part if policy.is_public else choice(is_anonymous, build.false, part))
        return build.all_of(*map(build.term, parts))

    def _reading(
        self, policy: Body, readings: Sequence[Reading], fixed: Mapping[str, int]
    ) -> Symbol:
        """Return the first reading of a policy for whose columns a query has `fixed` values."""
        build, ((columns, condition, is_exact), *rest) = self._build, readings
        if not is_exact:  # the statement then fetches the rows of a count, for the policy to test
            condition = Junction("&&", (condition, None))
        values = {column: fixed[column] for column in columns}
        otherwise = partial(self._reading, policy, rest, fixed)
        if build.unit in values.values():
            return otherwise()
        params = self._code.resolution.scopes(policy).function.variables
        args = self._trace.slots.caller, *map(build.structure, partial_row(values))
        frame = _Frame(self._trace, Instance(policy), dict(zip(params, args, strict=False)))
        is_fixed = build.all_of(*(build.negated(build.is_unit(x)) for x in values.values()))
        return frame._branch(is_fixed, partial(frame.condition, condition), otherwise)

    def _staged(self, rows: Symbol, stage: Stage, args: tuple[Symbol, ...]) -> Symbol:
        build = self._build
        if stage.method == TEXT_SEARCH:
            return self._searched(rows, stage, args)
        if stage.stored and stage.stored.regroups:
            raise Unplannable(f"the report in line {stage.node.span.line} looks up its groups")
        if stage.ranking:
            args = (*args, self.value(stage.ranking.size))
        if stage.method == "join" and isinstance(stage.condition, Comparison):
            field = partial(build.field, name=literal_string(stage.args[1]) or "")
            values = build.operand(self._trace.collections.mapped(args[0], field))
            condition = build.add(r.COMPARE, stage.condition.criterion, values)
        else:
            condition = self.condition(stage.condition)
        extended = partial(self._trace.slots.extended, rows, stage, args, condition)
        if len(stage.steps) == 1:
            return extended(stage.steps[0])
        tests = [build.all_of(*outcomes) for outcomes in product(*self._order_tests(stage))]
        if len(tests) != len(stage.steps) or not build.is_given(*tests):
            raise Unplannable(f"the order in line {stage.node.span.line} is computed")
        value = extended(stage.steps[0])
        for test, steps in zip(tests[1:], stage.steps[1:], strict=True):
            value = choice(test, extended(steps), value)
        return value

    def _searched(self, rows: Symbol, stage: Stage, args: tuple[Symbol, ...]) -> Symbol:
        """Return a query with the stage of a `text_search`, unless its query is blank."""
        build = self._build
        if not build.is_given(args[0]):
            raise Unplannable(f"the search in line {stage.node.span.line} is for a stored text")
        positions = map(build.constant, range(len(q.SEARCH_OPERATORS)))
        operands = [build.add(r.CALL, r.SEARCH_OPERAND, args[0], at) for at in positions]
        parts = [build.add(r.UNKNOWN, "a search")]
        if column := str(stage.options.get("column", "")):
            pairs = zip(q.SEARCH_OPERATORS, operands, strict=True)
            parts[:0] = [
                build.add(r.COMPARE, q.Criterion(column, op), operand) for op, operand in pairs
            ]
        condition = build.add(r.AND, None, *parts)
        searched = self._trace.slots.extended(rows, stage, args, condition, stage.steps[0])
        return choice(build.is_unit(operands[0]), rows, searched)

    def _order_tests(self, stage: Stage) -> Iterator[list[int]]:
        """Yield the alternatives of each field and direction that is chosen at run time."""
        build = self._build
        if stage.choices:
            yield [self._names_field(stage.keys[0][0].by, field) for field in stage.choices]
        for word in [key.direction for key, _ in stage.keys] or stage.args:
            if word is not None and literal_string(word) is None:
                lowered = build.add(r.CALL, "lowercase", self.value(word))
                descends = build.add(r.CALL, "starts_with", lowered, build.constant("desc"))
                yield [build.negated(descends), descends]

    def _names_field(self, key: n.Expr, field: str) -> int:
        """Return the test that a computed key is the name or the wire name of a field."""
        build, value = self._build, self.value(key)
        is_name = self._equal(value, build.constant(field))
        computed = self._code.types.facts.computed_names.get(id(key))
        wire = computed.wire_names.get(field, field) if computed else field
        if computed is None or wire in computed.wire_names:  # a declared name wins
            return is_name
        is_wire_name = self._equal(value, build.constant(wire))
        return build.negated(build.all_of(build.negated(is_name), build.negated(is_wire_name)))

    def condition(self, condition: Condition) -> int:
        """Return the term of a filter's condition."""
        build = self._build
        match condition:
            case Comparison(column, op, operand):
                value = self._operand(operand)
                value = value if op in (q.UNEQUAL, q.RESIDUAL) else build.operand(value)
                return build.add(r.COMPARE, q.Criterion(column, op), value)
            case Junction(connective, parts):
                return build.add(connective, None, *map(self.condition, parts))
            case Split(test, then, otherwise):
                branches = self.condition(then), self.condition(otherwise)
                return build.add(r.IF, None, self._operand(test), *branches)
        return build.add(r.UNKNOWN, "a filter") if condition is None else build.constant(condition)

    def _operand(self, term: Term) -> Symbol:
        variables = dict(self.variables)
        for var in filter(None, (self._code.variable(term.body, x) for x in walk(term.node))):
            if isinstance(inner := term.bound.get(var), Term):
                variables[var] = self._operand(inner)
        is_own = term.body.root is self._body.root
        instance = self._instance if is_own else self._trace.pipelines.of(term.body)
        frame = _Frame(self._trace, instance, variables)
        return self._build.under((), partial(frame.value, term.node))
