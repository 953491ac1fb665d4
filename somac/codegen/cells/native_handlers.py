"""Lowers `[native]` handlers. Their types are static, so they use Python's own operators.

A handler becomes two methods: the public one converts its arguments to the declared types, and the
private one does the work and is what other native handlers call.
"""

from collections.abc import Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import BUILTINS
from ...resolve.code.call_syntax import calls
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ...resolve.code.scopes import Var
from ..analysis import kinds as k
from ..analysis.native_sign_analysis import ANY, NATURAL, POSITIVE, SignAnalysis
from ..analysis.native_types import SCALARS, binary_result_type, infer_native_types
from ..lowering import ModuleContext, RoutineLowering
from ..lowering.operators import compared
from ..naming.routines import Routine, Routines
from ..python.code_writer import CodeWriter, Method
from ..python.literals import float_literal
from ..python.py_expr import ATOM, COMPARE, DROP, NOT, PRODUCT, RETURN, SIGN, SUM, Dest, PyExpr
from ..python.unused_variables import mark_unused

_IMPURE = frozenset(
    """random read_file read_stdin write_str buffer buffer_f hashmap strbuf buf_set buf_set_f hm_set
    hm_inc sb_push sb_push_int sb_push_char sb_finish""".split()  # noqa: SIM905
)

_ZERO = {k.INT: "0", k.FLOAT: "0.0", k.BOOL: "False", k.STRING: '""'}
KNOWN_MOST = 1 << 19  # memo table size at which the older half of the entries is evicted


class MemoTable(NamedTuple):
    """The class attribute that caches a recursive handler's results; `key` is a Python type."""

    name: str
    key: str


class NativeHandler(NamedTuple):
    """The typed method of a native handler, and the arguments that the public one passes to it."""

    method: Method
    arguments: list[str]
    memo: MemoTable | None


_OPERATORS = {"band": "&", "bor": "|", "bxor": "^", "shl": "<<", "shr": ">>"}

# The types that each builtin's arguments are converted to; "" means no conversion.
_TAKES: dict[str, tuple[str, ...]] = {
    **{
        name: (k.INT,) * builtin.required_args
        for name, builtin in BUILTINS.items()
        if builtin.family == "bits"
    },
    **dict.fromkeys(("buffer", "buffer_f"), (k.INT,)),
    **dict.fromkeys(("buf_get", "buf_get_f", "nth", "str_at", "hm_get", "hm_has"), ("", k.INT)),
    "buf_set": ("", k.INT, k.INT),
    "buf_set_f": ("", k.INT, k.FLOAT),
    "hm_set": ("", k.INT, k.INT),
    "hm_inc": ("", k.INT, k.INT),
    "sb_push": ("", k.STRING),
    "sb_push_int": ("", k.INT),
    "sb_push_char": ("", k.INT),
    "write_str": (k.STRING,),
}

_ITEMS = {"buf_set": "=", "buf_set_f": "=", "hm_set": "=", "hm_inc": "+="}


class NativeLowering(RoutineLowering):
    """Lowers one native handler, using its static types (`native`) and sign analysis (`signs`)."""

    def __init__(self, module: ModuleContext, routine: Routine, writer: CodeWriter) -> None:
        super().__init__(module, routine, writer)
        self.native = infer_native_types(module.routines, routine)
        self.signs = SignAnalysis(self.native)
        self.remember = ""  # the unclosed call that stores a result in the memo table

    def lower(self, public: str) -> NativeHandler:
        """Lower the handler whose public method has this name."""
        params = [v for v in self.function.variables if v.origin == "param"]
        arguments = [self._argument_of(v) for v in params]
        memo = self._memo_table(public, params) if self._memoised() else None
        typed = [f"{self.py(v)}: {self._parameter_type(v)}" for v in params]
        if memo is not None:
            self._emit_memo_lookup(memo.name, params)
        if isinstance(self.routine.body, n.Block):
            self.block(self.routine.body.statements, RETURN)
        mark_unused(self.out.lines, self.routine)
        name = native_method(self.routines, self.routine)
        method = Method(name, typed, self.out.lines, result=self._native_type(self.native.result))
        return NativeHandler(method, arguments, memo)

    def _argument_of(self, var: Var) -> str:
        """Return an expression that converts an incoming argument to the parameter's type."""
        kind = self.native.variables[var]
        if kind == k.LIST:
            helper = {"Int": "as_ints", "Float": "as_floats"}.get(self._item(var), "as_list")
        elif kind == k.STRING:
            helper = "as_text"
        else:
            return self.converted(PyExpr(self.py(var)), kind)
        return f"{self.use('native')}.{helper}({self.py(var)})"

    def _item(self, var: Var) -> str:
        """Return the declared item type of a parameter, or "" if it has none."""
        handler = self.routine.handler
        types = [p.type for p in handler.params if p.name == var.name] if handler else []
        return types[-1].args[0].name if types and types[-1].args else ""

    def _parameter_type(self, var: Var) -> str:
        kind = self.native.variables[var]
        item = {"Int": "int", "Float": "float"}.get(self._item(var), "")
        return f"list[{item}]" if kind == k.LIST and item else self._native_type(kind)

    def _native_type(self, kind: str) -> str:
        text = k.PYTHON_TYPES.get(kind, "None" if kind == k.UNIT else "Value")
        if "Value" in text:
            self.use("Value")
        return text

    def _memoised(self) -> bool:
        """Return whether to memoize the handler: it is pure, recursive and has scalar types.

        Memoization keeps naive recursion from taking exponential time.
        """
        kinds = self.native.variables
        params = [v for v in self.function.variables if v.origin == "param"]
        scalar = all(kinds[v] in SCALARS for v in params) and self.native.result in SCALARS
        return scalar and bool(params) and _pure_recursion(self.routines, self.routine)

    def _memo_table(self, public: str, params: Sequence[Var]) -> MemoTable:
        """Allocate the attribute that caches results by arguments.

        `lru_cache` would put a C function between recursion levels, and Python 3.12 and later allow
        only a few hundred of those on the stack.
        """
        names = self.routines.names.of(self.routine.cell)
        name = names.namer.fresh(f"_{public.strip('_')}_known")
        kinds = [self._parameter_type(v) for v in params]
        key = kinds[0] if len(kinds) == 1 else f"tuple[{', '.join(kinds)}]"
        self.use("native")
        return MemoTable(name, key)

    def _emit_memo_lookup(self, name: str, params: Sequence[Var]) -> None:
        """Emit code that returns the cached result for these arguments, if there is one."""
        known = self.temp("known")
        self.out.add(f"{known} = self.{name}")
        key = self.py(params[0])
        if len(params) > 1 or params[0].writes > 1:
            listed, key = ", ".join(map(self.py, params)), self.temp("key")
            self.out.add(f"{key} = ({listed})" if len(params) > 1 else f"{key} = {listed}")
        with self.out.suite(f"if {key} in {known}:"):
            self.out.add(f"return {known}[{key}]")
        with self.out.suite(f"if len({known}) >= {KNOWN_MOST}:"):
            self.out.add(f"native.forget_half({known})")
        self.remember = f"{known}.setdefault({key}, "

    # --- types ------------------------------------------------------------------------------------

    def kind(self, node: n.Node) -> str:
        return self.native.expr(node)

    def _variable(self, var: Var) -> str:
        return self.native.variables.get(var, k.INT)

    # --- expressions ---

    def name(self, node: n.Name) -> PyExpr:
        var = self.routine.scopes.var(node)
        if var is None:
            return super().name(node)
        return PyExpr(
            self.py(var), self._variable(var), constant=var.writes <= 1, pure=var.writes <= 1
        )

    def literal(self, node: n.Node) -> PyExpr:
        ex = super().literal(node)
        return PyExpr(ex.text, k.INT, ex.level, True, True) if ex.kind == k.NAT else ex

    def compare(self, op: str, left: PyExpr, right: PyExpr, node: n.Binary) -> PyExpr:
        left = self._multiple_test(node, left)
        return compared(self, op, left, right)._replace(pure=True)

    def _multiple_test(self, node: n.Binary, left: PyExpr) -> PyExpr:
        """Use Python's `%` for the left side of `a % b == 0`, which ignores the sign of `a`."""
        inner = node.left
        zero = isinstance(node.right, n.Int) and node.right.value == 0 and node.op in ("==", "!=")
        if not (zero and isinstance(inner, n.Binary) and inner.op == "%"):
            return left
        if self.kind(inner.left) != k.INT or self.signs.of(inner.right) != POSITIVE:
            return left
        with self.out.capture() as lines:
            a, b = self.operands((inner.left, inner.right))
        return left if lines else PyExpr(f"{a.at(PRODUCT)} % {b.at(SIGN)}", k.INT, PRODUCT)

    def truth(self, ex: PyExpr) -> PyExpr:
        return ex

    def unary(self, node: n.Unary) -> PyExpr:
        operand = self.expr(node.operand)
        if node.op == "!":
            return PyExpr(f"not {operand.at(NOT)}", k.BOOL, NOT)
        return PyExpr(f"-{operand.at(SIGN)}", operand.kind, SIGN)

    def arithmetic(
        self, op: str, left: PyExpr, right: PyExpr, node: n.Binary | None = None
    ) -> PyExpr:
        kind = binary_result_type(op, left.kind, right.kind)
        if kind == k.STRING:
            return PyExpr(f"{self.native_text(left)} + {self.native_text(right)}", kind, SUM)
        if op in "+-*":
            level = PRODUCT if op == "*" else SUM
            return PyExpr(f"{left.at(level)} {op} {right.at(level + 1)}", kind, level)
        known = left.kind == right.kind == kind and kind in (k.INT, k.FLOAT)
        if known and kind == k.INT and node is not None:
            signs = self.signs.of(node.left), self.signs.of(node.right)
            return self._whole(op, left, right, signs)
        prefix = {k.INT: "int_", k.FLOAT: "float_"}[kind] if known else ""
        helper = prefix + ("div" if op == "/" else "mod")
        text = f"{self.use('native')}.{helper}({left.text}, {right.text})"
        if not known:
            text = self.converted(PyExpr(text), kind)
        return PyExpr(text, kind)

    def _whole(self, op: str, left: PyExpr, right: PyExpr, signs: tuple[int, int]) -> PyExpr:
        """Lower Int `/` or `%`. Python's operators agree with Soma's for non-negative operands."""
        if signs[0] >= NATURAL and signs[1] == POSITIVE:
            python = "//" if op == "/" else "%"
            return PyExpr(f"{left.at(PRODUCT)} {python} {right.at(SIGN)}", k.INT, PRODUCT)
        helper = "int_div" if op == "/" else "int_mod"
        return PyExpr(f"{self.use('native')}.{helper}({left.text}, {right.text})", k.INT)

    def native_text(self, ex: PyExpr) -> str:
        if ex.kind == k.STRING:
            return ex.at(SUM + 1)
        return f"{self.use('native')}.to_string({ex.text})"

    def handler_call(self, target: HandlerCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
        routine = self.routines.of(target.body.root)
        if not routine.native or len(args) != len(routine.params):
            return super().handler_call(target, name, args)
        callee = infer_native_types(self.routines, routine)
        params = [v for v in routine.scopes.function.variables if v.origin == "param"]
        values = self.operands(args)
        listed = ", ".join(
            self.convert(v, callee.variables[p]).text for v, p in zip(values, params, strict=True)
        )
        path = self.cell_path(routine.cell)
        text = f"{path}.{native_method(self.routines, routine)}({listed})"
        return PyExpr(text, callee.result)

    # --- statements ---

    def return_(self, node: n.Return, dest: Dest) -> bool:
        ex = self.convert(self.expr(node.value), self.native.result)
        return self.deliver(ex, RETURN)

    def deliver_expr(self, node: n.Node, dest: Dest) -> bool:
        if dest.kind == "return":
            return self.deliver(self.convert(self.expr(node), self.native.result), dest)
        if dest.kind == "drop" and self._emit_item_update(node):
            return False
        return super().deliver_expr(node, dest)

    def deliver(self, ex: PyExpr, dest: Dest) -> bool:
        if dest.kind == "return" and ex.kind == k.UNIT and self.native.result in _ZERO:
            super().deliver(ex, DROP)  # a path without a value returns the result type's zero
            ex = PyExpr(_ZERO[self.native.result], self.native.result)
        own = dest.kind == "return" and self.function is self.routine.scopes.function
        if own and self.remember and not ex.error:
            ex = PyExpr(f"{self.remember}{ex.text})", ex.kind)
        return super().deliver(ex, dest)

    def store(self, var: Var | None, value: n.Expr) -> bool:
        ex = self.expr(value)
        if var is None or not var.reads:
            return self.deliver(ex, DROP)
        self.out.add(f"{self.py(var)} = {self.convert(ex, self._variable(var)).text}")
        return False

    def assign(self, node: n.Assign, dest: Dest) -> bool:
        var = self.routine.scopes.var(node)
        if node.op == "=":
            return self.store(var, node.value)
        if var is None:
            return super().assign(node, dest)
        op, kind = node.op[0], self._variable(var)
        right = self.expr(node.value)
        if op in "+-*" and right.kind == kind and kind in (k.INT, k.FLOAT, k.STRING):
            self.out.add(f"{self.py(var)} {op}= {right.text}")
            return False
        if op in "/%" and right.kind == kind == k.INT:
            signs = self.signs.target(node, var), self.signs.of(node.value)
            ex = self._whole(op, PyExpr(self.py(var), kind), right, signs)
        else:
            ex = self.arithmetic(op, PyExpr(self.py(var), kind), right)
        self.out.add(f"{self.py(var)} = {self.convert(ex, kind).text}")
        return False

    def iterable(self, node: n.Expr) -> str:
        if isinstance(node, n.Call) and node.name == "range" and len(node.args) >= 2:
            low, high = (self.convert(v, k.INT) for v in self.operands(node.args[:2]))
            return f"range({high.text})" if low.text == "0" else f"range({low.text}, {high.text})"
        return self.expr(node).text

    def declare_loop_variable(self, var: Var | None, source: str) -> None:
        return None

    # --- conversions ---

    def convert(self, ex: PyExpr, want: str) -> PyExpr:
        """Convert a value to the static type of a variable, parameter or result."""
        if ex.kind == want or want not in SCALARS or want == k.STRING:
            return ex
        if want == k.FLOAT and ex.constant and ex.kind == k.INT and ex.text.isdigit():
            return PyExpr(float_literal(float(ex.text)), k.FLOAT, constant=True, pure=True)
        return PyExpr(self.converted(ex, want), want)

    def converted(self, ex: PyExpr, want: str) -> str:
        """Return the call that converts a value to the type `want`."""
        helper = {k.INT: "as_int", k.FLOAT: "as_float", k.BOOL: "as_bool"}.get(want)
        return f"{self.use('native')}.{helper}({ex.text})" if helper else ex.text

    def _arguments(self, name: str, args: Sequence[n.Expr]) -> list[PyExpr]:
        values = self.operands(args)
        kinds = [v.kind for v in values]
        if name in ("min", "max") and k.FLOAT in kinds:
            return [self.convert(v, k.FLOAT) for v in values]
        wanted = _TAKES.get(name, ())
        return [
            self._argument(v, wanted[i] if i < len(wanted) else "") for i, v in enumerate(values)
        ]

    def _argument(self, ex: PyExpr, want: str) -> PyExpr:
        if want == k.STRING and ex.kind in SCALARS and ex.kind != k.STRING:
            return PyExpr(self.native_text(ex), k.STRING)
        if want == k.INT and ex.kind == k.ANY:
            return ex  # a list item or lambda result, which is assumed to be an Int
        return self.convert(ex, want) if want else ex

    # --- builtins ---

    def builtin_call(
        self, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool = False
    ) -> PyExpr:
        values = self._arguments(name, args)
        kind = self.native.builtin(name, args)
        inline = self._inline(name, args, values, kind)
        if inline is not None:
            return inline
        listed = ", ".join(v.text for v in values)
        return PyExpr(f"{self.use('native')}.{name}({listed})", kind)

    def _inline(
        self, name: str, args: tuple[n.Expr, ...], values: list[PyExpr], kind: str
    ) -> PyExpr | None:
        """Lower a builtin call to an equivalent Python operator, or return None."""
        ints = all(v.kind == k.INT for v in values)
        if name == "bnot" and ints and len(values) == 1:
            return PyExpr(f"~{values[0].at(SIGN)}", k.INT, SIGN)
        if len(values) != 2:
            return None
        left, right = values
        if name in _OPERATORS and ints:
            if name in ("shl", "shr") and self.signs.of(args[1]) == ANY:
                return None
            text = f"{left.at(SIGN)} {_OPERATORS[name]} {right.at(SIGN)}"
            return PyExpr(text, k.INT, COMPARE)
        if not isinstance(args[0], n.Name):
            return None
        if name in ("buf_get", "buf_get_f") and self.signs.of(args[1]) >= NATURAL:
            return PyExpr(f"{left.text}[{right.text}]", kind, ATOM)
        return PyExpr(f"{left.text}.get({right.text}, 0)", kind) if name == "hm_get" else None

    def _emit_item_update(self, node: n.Node) -> bool:
        """Write a call such as `hm_set(m, k, v)` as an item assignment, if that is equivalent."""
        if not isinstance(node, n.Call) or node.name not in _ITEMS:
            return False
        target = self.routines.call(self.routine, node)
        if not isinstance(target, BuiltinCall) or not isinstance(node.args[0], n.Name):
            return False
        bounded = node.name.startswith("buf_")
        if len(node.args) < 2 or (bounded and self.signs.of(node.args[1]) == ANY):
            return False
        location, index, *more = self._arguments(node.name, node.args)
        value = more[0].text if more else "1"
        self.out.add(f"{location.text}[{index.text}] {_ITEMS[node.name]} {value}")
        return True


def native_method(routines: Routines, routine: Routine) -> str:
    """Return the name of the private method that holds a native handler's body."""
    public = routines.names.of(routine.cell).handlers[routine.name]
    return f"_{public.strip('_')}_native"


def _pure_recursion(routines: Routines, routine: Routine) -> bool:
    """Return whether the handler is recursive and nothing that it calls has side effects."""
    pending, seen, recursive = [routine], {routine}, False
    while pending:
        current = pending.pop()
        for node in calls(walk(current.body)):
            if node.name in _IMPURE:
                return False
            target = routines.call(current, node)
            if isinstance(target, HandlerCall):
                callee = routines.of(target.body.root)
                recursive = recursive or callee is routine
                if callee not in seen:
                    seen.add(callee)
                    pending.append(callee)
    return recursive
