"""The calls and loops that can be part of a query, and the steps that each stands for.

A stage is a method of `somart.core.std.queries.LazyQuery`, which must add the same steps.
"""

from collections.abc import Container, Mapping
from enum import IntEnum
from itertools import product
from typing import Literal, NamedTuple, get_args

from somart.core.model import query as q
from somart.core.model.index_spec import ITEMS, STATE
from somart.core.model.query import Comparison, Step
from somart.core.model.row_expression import path_tree, step_of
from somart.core.values.field_names import declared_field

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.catalogue.builtins import ROW_STREAMS, TEXT_SEARCH, Effect
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.batched_reads import may_stop
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..typecheck import model as t
from ..typecheck.rules.orders import DIRECTIONS, SortKey, key_count, sort_keys, typed_fields
from .choices import string_choices
from .code import Args, Code
from .columns import ColumnFinder, Path, Term, is_spread
from .conditions import Condition, ConditionReader, junction, parts_of
from .expressions import sort_columns, value_path
from .folds import EXACT_SUMS, FoldReader, StoredFold
from .joins import Join, joins_of
from .rankings import GroupRanking
from .substring_tests import required_substrings

Steps = tuple[Step, ...]


class Demand(IntEnum):
    """What a consumer needs of a List: ALL of it at once, EACH item in turn, or only SOME."""

    ALL = 0
    EACH = 1
    SOME = 2


StageMethod = Literal[
    "filter",
    "candidates",
    "matching",
    "find",
    "any",
    "all",
    "text_search",
    "sort",
    "sort_by",
    "extreme_by",
    "presorted",
    "reverse",
    "map",
    "select",
    "flatten",
    "join",
    "take",
    "drop",
    "slice",
    "first",
    "last",
    "item",
    "len",
    "count",
    "distinct",
    "sum",
    "reduce",
    "aggregate",
    "agg",
    "loop",
    "response",
]
_METHODS: dict[str, StageMethod] = {
    **{method: method for method in get_args(StageMethod)},
    **dict.fromkeys(("sum_by", "avg_by", "min_by", "max_by"), "aggregate"),
    **dict.fromkeys(ROW_STREAMS, "response"),
    "drop_by_position": "drop",
}
"""The method that evaluates each builtin."""


class _Builtin(NamedTuple):
    further_arguments: Container[int]
    steps: tuple[Steps, ...]


def _steps(*names: q.StepName) -> tuple[Steps, ...]:
    return (tuple(map(Step, names)),)


_BUILTINS = {
    **dict.fromkeys(("take", "item"), _Builtin((1,), _steps("take"))),
    **dict.fromkeys(("any", "all"), _Builtin((1,), _steps("filter", "exists"))),
    "map": _Builtin((1,), _steps("map")),
    **dict.fromkeys(("sum_by", "avg_by", "min_by", "max_by"), _Builtin((1,), _steps("fold"))),
    "stream_csv": _Builtin((0, 1, 2), _steps("stream")),
    "stream_xlsx": _Builtin((0, 1, 2), _steps("stream")),
    "stream_jsonl": _Builtin((0, 1), _steps("stream")),
    "filter": _Builtin((1,), _steps("filter")),
    "find": _Builtin((1,), _steps("filter", "take")),
    "count": _Builtin((1,), _steps("filter", "count")),
    "len": _Builtin((0,), _steps("count")),
    "sort": _Builtin((0, 1), _steps("sort")),
    "sort_by": _Builtin(range(1, 13), _steps("sort")),
    TEXT_SEARCH: _Builtin(range(2, 100), _steps("filter", "sort")),
    "reverse": _Builtin((0,), _steps("reverse")),
    "select": _Builtin(range(1, 100), _steps("map")),
    "flatten": _Builtin((0,), _steps("flatten")),
    "drop": _Builtin((1,), _steps("drop")),
    "drop_by_position": _Builtin((4,), _steps("drop")),
    "slice": _Builtin((1, 2), _steps("drop", "take")),
    "first": _Builtin((0,), _steps("take")),
    "last": _Builtin((0,), _steps("reverse", "take")),
    "distinct": _Builtin((0, 1), _steps("distinct")),
    "sum": _Builtin((0,), _steps("fold")),
    "reduce": _Builtin((2,), _steps("fold")),
    "agg": _Builtin(range(2, 100), _steps("fold")),
}
TESTS = ("filter", "find", "any", "all", "count")
PASSING = ("sort", "sort_by", "reverse", "map", "select", "flatten", "drop", "drop_by_position")
"""The builtins that need as much of their input as their own consumer does."""
_JOINS = ("inner_join", "left_join", "join")
_FOLDS = ("sum", "sum_by", "avg_by", "reduce")


class Call(NamedTuple):
    """A builtin that a query can evaluate. If it `proposes`, its lambda has effects."""

    name: str
    input: n.Expr
    args: Args
    proposes: bool = False

    @property
    def demand(self) -> Demand:
        return Demand.EACH if self.name in _FOLDS or self.proposes else Demand.SOME


class Stage(NamedTuple):
    """A call of `method` with `args`, then `keys` and `condition` if it takes them, and `options`.

    `steps` has an alternative for each direction that is known only at run time. Nothing can
    follow a stage that `ends` its query. `choices` has the columns of each field that a sort key
    may name. A stage may run `before_maps` that precede it, or be `stored` as a fold, of
    whose groups the program may use only a `ranking`.
    A filter may have `joins`, and a second condition with the `substrings` that it requires.
    The operand in the condition of a "join" is its other List, and in that of a search its query.
    """

    node: n.Node
    method: StageMethod
    args: Args
    steps: tuple[Steps, ...]
    ends: bool = True
    condition: Condition = None
    keys: tuple[tuple[SortKey, q.Columns], ...] = ()
    options: Mapping[str, object] = {}
    choices: Mapping[str, q.Columns] = {}
    before_maps: bool = False
    stored: StoredFold | None = None
    ranking: GroupRanking | None = None
    joins: tuple[Join, ...] = ()
    substrings: Condition = None

    @property
    def evaluates(self) -> Args:
        """Its arguments, or the test of the loop from which it takes its condition."""
        test = loop_test(self.node) if isinstance(self.node, n.For) and self.condition else None
        return (test[0].condition,) if test else self.args


def query_call(code: Code, body: Body, node: n.Node) -> Call | None:
    """Return the builtin that `node` applies to a List, if a query can evaluate it."""
    name, args = code.builtin(body, node)
    match node:
        case n.Field(target, "first" | "last" as name):
            args = (target,)
        case n.Method(target, n.INDEX, (n.Int() as position,)):
            name, args = "item", (target, position)
    if name in _JOINS:
        return _join_call(code, body, name, args)
    if name not in _BUILTINS or len(args) - 1 not in _BUILTINS[name].further_arguments:
        return None
    if name in (*TESTS, "map", "reduce") and code.function(body, args[-1]) is None:
        return None
    if name == "sort" and not _is_sorted_by_type(code, body, args[0]):
        return None
    if name in ROW_STREAMS:  # the file name is evaluated at once, so it may have effects
        return Call(name, args[0], args[1:])
    is_pure = all(code.only_reads(body, code.function(body, arg) or arg) for arg in args[1:])
    return Call(name, args[0], args[1:], not is_pure) if is_pure or name in TESTS else None


def _join_call(code: Code, body: Body, name: str, args: Args) -> Call | None:
    """Return a join as a call on the side that the other one narrows down."""
    if len(args) != 3:
        return None
    left, right, key = args
    is_whole = code.source(body, left) and not code.source(body, right)
    rows, others = (left, right) if is_whole and name != "left_join" else (right, left)
    fields = typed_fields(code.types.declarations, code.types.of(rows).element)
    is_exact = fields.get(literal_string(key) or "", t.ANY).kind in ("Int", "String")
    is_pure = all(code.only_reads(body, arg) for arg in args)
    has_lists = all(code.types.of(side).kind in ("List", "Any") for side in (left, right))
    is_join = name != "join" or code.types.of(others).kind == "List"
    return (
        Call(name, rows, (others, key)) if is_exact and is_pure and has_lists and is_join else None
    )


def _is_sorted_by_type(code: Code, body: Body, items: n.Expr) -> bool:
    item, source = code.types.of(items).element, code.source(body, items)
    is_declared = item.ref is not None
    is_certain = is_declared or (source is not None and source.part == "keys")
    return is_certain and item.kind in t.SCALARS and not item.absence


def loop_test(loop: n.For) -> tuple[n.If, bool] | None:
    """Return the `if` that decides whether an iteration does anything, and when it does."""
    match loop.body.statements:
        case (n.If(then=n.Block((n.Continue(),)), otherwise=None) as test, *_):
            return test, False
        case (n.If(otherwise=None) as test,):
            return test, True
    return None


class StageBuilder:
    """Builds the stage at `term`. `row` is an item, if that is made of a row of one source."""

    def __init__(self, columns: ColumnFinder, row: Path | Term | None, term: Term) -> None:
        self._columns, self._code, self._row, self._term = columns, columns.code, row, term
        self._types = columns.code.types

    def of_call(self, call: Call, following: tuple[str, Args]) -> Stage | None:
        """Return the stage of a call. `following` is the builtin that gets its result, if any."""
        name, args = call.name, call.args
        if name in _JOINS:
            return self._join(call)
        ends = name not in (*PASSING, "filter", TEXT_SEARCH)
        stage = Stage(self._term.node, _METHODS[name], args, _BUILTINS[name].steps, ends)
        if name in ROW_STREAMS:
            return self._download(stage, call)
        if name in TESTS:
            return self._test(stage, call)
        if name == TEXT_SEARCH:
            return self._search(stage)
        if name in ("sort", "sort_by", "min_by", "max_by"):
            return self._sort(stage, call)
        if name == "map":
            return self._map(stage, *following)
        if name in ("distinct", "agg", "sum", "sum_by", "avg_by"):
            return self._in_store(self._fold(stage, call, following), call, following)
        if name in ("item", "slice") and len(args) == 1:
            if isinstance(args[0], n.Int) and args[0].value < 0:
                return stage._replace(steps=_steps("reverse", "take"))
            return stage._replace(steps=_steps("drop")) if name == "slice" else stage
        return stage

    def after_maps(self, call: Call, following: tuple[str, Args]) -> Stage | None:
        """Return the stage of a call on mapped rows, if an index can serve it."""
        if call.proposes or call.name in ("sort", "map", "distinct"):
            return None
        if call.name == TEXT_SEARCH:
            stage = self.of_call(call, following)
            return stage._replace(before_maps=True) if stage and stage.condition else None
        if call.name in ("agg", "sum", "sum_by", "avg_by"):
            stage = StageBuilder(self._columns, None, self._term).of_call(call, following)
            return stage and self._in_store(stage, call, following)
        if (stage := self.of_call(call, following)) is None:
            return None
        if sorts := [step for steps in stage.steps for step in steps if step.name == "sort"]:
            is_served = all(step.columns and not step.untyped for step in sorts)
        else:
            is_served = any(isinstance(one, Comparison) for one in parts_of(stage.condition))
        return stage._replace(before_maps=True) if is_served else None

    def _field(self, name: n.Expr) -> Path | None:
        return value_path(self._columns, self._columns.member(self._row, literal_string(name)))

    def _applied(self, function: n.Expr) -> Term | None:
        return self._columns.applied(self._term.at(function), self._row)

    def _typed_fields(self, call: Call) -> dict[str, t.Type]:
        return typed_fields(self._types.declarations, self._types.of(call.input).element)

    # --- filters ----------------------------------------------------------------------------------

    def _test(self, stage: Stage, call: Call) -> Stage | None:
        scope = self._term.at(self._code.function(self._term.body, call.args[0]) or call.args[0])
        reader = ConditionReader(self._columns, scope, call.proposes)
        test = self._applied(*call.args)
        if test is not None and call.proposes and isinstance(test.node, n.Block):
            test = test if len(test.node.statements) == 1 else None  # it may act before it tests
        condition = test and reader.read(test, holds=call.name != "all")
        if call.proposes:
            return self._candidates(condition)
        stage = stage._replace(condition=condition)
        if not (test and None in parts_of(condition) and isinstance(self._row, Path)):
            return stage
        holds = call.name != "all"
        if self._may_join(scope):
            joins = joins_of(self._columns, scope, self._row, holds, condition)
            return stage._replace(joins=tuple(joins))
        return stage._replace(substrings=required_substrings(self._columns, scope, test, holds))

    def _search(self, stage: Stage) -> Stage:
        """Give a search the column of its words, if an index can have them."""
        query, *fields = stage.args
        paths = [self._field(x) or value_path(self._columns, self._applied(x)) for x in fields]
        trees = [path_tree(x.steps, x.type.kind) for x in paths if x and _has_stored_text(x)]
        is_indexable = len(trees) == len(fields)
        if not is_indexable or is_spread(self._columns.source.slot):
            return stage
        words = step_of(["call", q.SEARCH_WORDS, *trees])
        column = self._columns.column(Path((words, (ITEMS,)), t.STRING))
        parts = [Comparison(column, op, self._term.at(query)) for op in q.SEARCH_OPERATORS]
        return stage._replace(condition=junction("&&", [*parts, None]), options={"column": column})

    def _may_join(self, scope: Term) -> bool:
        reads = self._code.effects_in(scope.body, scope.node)
        # The bound of a query on a slot with a capacity leaves no room for a second attempt.
        is_small = slot_annotations(self._code.program, self._columns.source.slot[1]).has_capacity
        return Effect.READ_SLOT in reads and not is_small

    def _download(self, stage: Stage, call: Call) -> Stage:
        declarations, row = self._types.declarations, self._types.of(call.input).element
        fields = tuple(declarations.fields(row) or ())
        options: dict[str, object] = {"builtin": call.name, "fields": fields}
        columns = declarations.csv_columns(row, self._term.body.handler)
        if call.name != "stream_jsonl" and columns != fields:
            options["columns"] = columns
        return stage._replace(options=options)

    def _join(self, call: Call) -> Stage:
        (others, key), node = call.args, self._term.node
        column = self._columns.group_column(self._field(key))
        column = column if column.endswith((":Int", ":String")) else ""
        is_left = self._code.builtin(self._term.body, node)[1][0] is call.input
        return Stage(
            node,
            "join",
            call.args,
            _steps("filter"),
            condition=Comparison(column, q.IN, self._term.at(others)) if column else None,
            options={"name": call.name, "column": column, "is_left": is_left},
        )

    def _candidates(self, condition: Condition) -> Stage | None:
        if not any(isinstance(one, Comparison) for one in parts_of(condition)):
            return None
        return Stage(self._term.node, "candidates", (), _steps("filter"), condition=condition)

    def of_loop(self, loop: n.For, has_value: bool) -> Stage | None:
        """Return the stage that gives a loop its items. Its value is that of its last iteration."""
        body = self._term.body
        writes = self._code.effects_in(body, loop.body) not in Effect.REPEATABLE | Effect.PRINT
        found = loop_test(loop)
        tested = self._tested(loop, *found, writes, has_value) if found else None
        if writes or id(body.root) in self._code.recursive or (tested and tested.args):
            return tested
        stops = may_stop(loop)
        step: q.StepName = "search" if stops else "fold"
        stream = Stage(loop, "loop", (), _steps(step), options={"stops": stops})
        if not (found and tested):
            return stream
        # The test runs ahead of the loop, so it must neither fail nor depend on earlier iterations.
        parts = list(parts_of(tested.condition))
        is_typed = not any(
            isinstance(one, Comparison) and q.is_untyped(one.column) for one in parts
        )
        if None in parts or not is_typed or not found[1]:
            return tested
        steps = _steps("filter", step)
        return stream._replace(args=(found[0].condition,), steps=steps, condition=tested.condition)

    def _tested(
        self, loop: n.For, test: n.If, holds: bool, writes: bool, has_value: bool
    ) -> Stage | None:
        var, last = self._columns.var(self._term, loop), test.then.statements[-1:]
        is_plain = not any(isinstance(one, n.Propagate | n.Block) for one in walk(test.condition))
        if self._row is None or not is_plain or var is None or not var.reads:
            return None
        term = self._term.at(test.condition).binding(var, self._row)
        exits = any(isinstance(one, n.Return | n.Break) for one in last) and not any(
            isinstance(one, n.Continue) for one in walk(test.then)
        )
        if exits and self._code.only_reads(term.body, term.node):
            condition = ConditionReader(self._columns, term).read(term)
            steps = _steps("filter", "take")
            return Stage(loop, "matching", (test.condition,), steps, condition=condition)
        if has_value and holds and not all(map(self._has_no_value, last)):
            return None
        return self._candidates(
            ConditionReader(self._columns, self._term, writes).read(term, holds)
        )

    def _has_no_value(self, statement: n.Stmt) -> bool:
        if isinstance(statement, n.ExprStmt):
            return self._types.of(statement.value).kind == "Unit"
        return not isinstance(statement, n.If | n.For)

    # --- orders -----------------------------------------------------------------------------------

    def _sort(self, stage: Stage, call: Call) -> Stage:
        fields, name = self._typed_fields(call), call.name
        keys = sort_keys(self._types.declarations, (call.input, *call.args), self._types.of)
        if name == "sort":
            columns = self._columns.sort_column(value_path(self._columns, self._row))
            steps = _sort_steps([(SortKey(call.input, *call.args), columns)], untyped=False)
            return stage._replace(steps=steps, options={"columns": columns})
        untyped = not all(self._is_typed(key.by, fields) for key in keys)
        if name != "sort_by":
            if untyped:
                return stage._replace(options={"name": name})
            word = "desc" if name == "max_by" else "asc"
            keys = [SortKey(call.args[0], n.Str(word, (word,)))]
        found = [(key, self._sort_columns(key.by, fields)) for key in keys]
        stage = stage._replace(keys=tuple(found), steps=_sort_steps(found, untyped))
        return self._with_choices(stage, fields) if name == "sort_by" else self._extreme(stage)

    def _with_choices(self, stage: Stage, fields: Mapping[str, t.Type]) -> Stage:
        """Plan a sort for each field that its first key may name."""
        (key, columns), *rest = stage.keys
        names = [] if columns else self._chosen_fields(key.by)
        if not names or not fields.keys() >= set(names) or stage.steps[0][0].untyped:
            return stage
        choices = {name: self._sort_columns(n.Str(name, (name,)), fields) for name in names}
        orders = (_sort_steps([(key, one), *rest], untyped=False) for one in choices.values())
        return stage._replace(steps=sum(orders, ()), choices=choices)

    def _chosen_fields(self, key: n.Expr) -> list[str]:
        """Return all fields that a computed key may name, or none if they are unknown."""
        choices = string_choices(self._code, self._term.body, key)
        if not choices.is_complete:
            return []
        name = self._types.facts.computed_names.get(id(key))
        if name is None:
            return list(choices.values)
        fields = [declared_field(name.builtin, value, name.wire_names) for value in choices.values]
        # Any other name fails before a row is read.
        return list(dict.fromkeys(field for field in fields if field is not None))

    def _extreme(self, stage: Stage) -> Stage:
        ((key, columns),) = stage.keys
        path = self._field(key.by) or value_path(self._columns, self._applied(key.by))
        optional = path is None or path.type.dynamic or bool(path.type.absence)
        steps = (*stage.steps[0], Step("take"))
        if optional:
            steps = (Step("filter"), *steps)
        if optional and len(columns) == 1:
            present = Comparison(q.undirected(columns[0]), q.PRESENT, self._term.at(n.Unit()))
            stage = stage._replace(condition=present)
        return stage._replace(method="extreme_by", steps=(steps,), options={"optional": optional})

    def _is_typed(self, key: n.Expr, fields: Mapping[str, t.Type]) -> bool:
        name = literal_string(key)
        is_field = bool(fields) if name is None else name in fields
        return is_field or self._types.of(key).kind == "Lambda"

    def _sort_columns(self, key: n.Expr, fields: Mapping[str, t.Type]) -> q.Columns:
        path = self._field(key)
        if path is None:
            return sort_columns(self._columns, self._applied(key))
        is_typed = self._is_typed(key, fields)
        return self._columns.sort_column(path if is_typed else path._replace(type=t.ANY))

    # --- maps and folds ---------------------------------------------------------------------------

    def _map(self, stage: Stage, following: str, args: Args) -> Stage:
        (key,) = stage.args
        path = value_path(self._columns, self._applied(key))
        direction = literal_string(args[1]) if args[1:] else "asc"
        is_sorted = following == "sort" and _is_sorted_by_type(self._code, self._term.body, args[0])
        if is_sorted and direction in DIRECTIONS and (order := self._columns.sort_column(path)):
            (sort,) = _sort_steps([(SortKey(key, *args[1:2]), order)], untyped=False)
            return stage._replace(
                steps=((*sort, Step("map")),), options={"order": order, "direction": direction}
            )
        if following == "flatten":  # which keeps a `()` as an item
            is_list = path and path.type.kind == "List" and not path.type.absence
            path = self._columns.items(path) if is_list else None
        column = self._columns.group_column(path)
        column = (
            "" if q.is_computed(column) and following not in ("distinct", "flatten") else column
        )
        steps = ((Step("map", (column,)),),)
        return stage._replace(steps=steps, ends=False, options={"column": column})

    def _in_store(self, stage: Stage, call: Call, following: tuple[str, Args]) -> Stage:
        if self._row is None or call.name == "distinct":
            return stage
        reader = FoldReader(self._columns, self._row, self._term, self._typed_fields(call))
        if (stored := reader.read(call.name, call.args, following)) is None:
            return stage
        ((step,),) = stage.steps
        step, options = step._replace(packed=stored.packed), stage.options
        if step.name == "fold" and stored.ignores_row_order:  # it then needs no index in key order
            step, options = step._replace(any_order=True), {**options, "any_order": True}
        return stage._replace(steps=((step,),), stored=stored, options=options)

    def _fold(self, stage: Stage, call: Call, following: tuple[str, Args]) -> Stage:
        fields = self._typed_fields(call)
        field = fields.get(literal_string(call.args[0]) or "", t.ANY) if call.args else t.ANY
        column = self._columns.group_column(self._field(call.args[0])) if call.args else ""
        options: dict[str, object] = {}
        if call.name == "distinct":
            any_order, options["column"] = following[0] in ("sort", "len"), column
            mapped = [Step("map", (column,))] if call.args else []
            steps = (*mapped, Step("distinct", any_order=any_order))
        elif call.name == "agg":
            is_tally = q.is_untyped(column) == field.dynamic and _only_counts(call.args, fields)
            if (keys := key_count(call.args, self._types.of)) > 1:
                options["key_count"] = keys
            is_sorted = following[0] == "sort_by" and following[1][1:2] == call.args[:1]
            any_order = is_tally and is_sorted and not field.dynamic
            column = options["column"] = column if is_tally else ""
            steps = (Step("tally" if column else "fold", (column,), any_order=any_order),)
        else:  # the sum of Floats depends on their order
            number = field if call.args else self._types.of(call.input).element
            any_order = number.kind in EXACT_SUMS
            steps = (Step("fold", any_order=any_order),)
            if call.args:
                options["name"] = call.name
        return stage._replace(steps=(steps,), options={**options, "any_order": any_order})


def _has_stored_text(path: Path) -> bool:
    """Return whether an index can read a path as a String, an Int or a List of them."""
    value = path.type.element if path.type.kind == "List" else path.type
    return value.kind in ("String", "Int") and (STATE,) not in path.steps


def _only_counts(args: Args, fields: Mapping[str, t.Type]) -> bool:
    """Return whether each measure of `agg` is the size of its group."""
    key, *measures = map(literal_string, args)
    always = [name for name, field in fields.items() if not field.absence]
    always += [] if key in fields else [key or ""]
    return set(measures) <= {"count", *(f"{name}:count" for name in always)}


def _sort_steps(keys: list[tuple[SortKey, q.Columns]], untyped: bool) -> tuple[Steps, ...]:
    alternatives = []
    for key, columns in keys:
        word = "" if key.direction is None else literal_string(key.direction)
        descending = (False, True) if word is None else (DIRECTIONS.get(word.lower(), False),)
        alternatives.append([q.opposite(columns) if one else columns for one in descending])
    orders = (sum(order, ()) if all(order) else () for order in product(*alternatives))
    return tuple((Step("sort", order, untyped),) for order in dict.fromkeys(orders))
