"""Renders expressions and types as source text that parses to an equal AST.

Newlines are not significant in Soma, so the next token can continue an expression: a `-`, a `(`
after a name, or a `{` after a capitalized name. The printer prevents this with parentheses, which
do not appear in the AST.
"""

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import assert_never

from somart.core.base.lazy_pattern import lazy_pattern

from .. import nodes as n
from ..ast_walk import rewrite
from ..catalogue.builtins import BACKFILL_SLOT, SETTING
from ..catalogue.operators import PRECEDENCE
from .lexer import HARD_KEYWORDS
from .pipes import as_written

COMPARISON = PRECEDENCE["=="]
PREFIX, POSTFIX = 7, 8  # higher precedence than any binary operator

WIDTH = 72  # a single-statement block longer than this is printed on several lines
_UPPER_END = re.compile(r"(?<![A-Za-z0-9_.])[A-Z][A-Za-z0-9_]*\Z")
_NAME_END = re.compile(r"[A-Za-z_][A-Za-z0-9_]*\Z")
_AMOUNT_START = lazy_pattern(r"[0-9.eE+-]+(?:%|(?:ms|s|min|h|d|years?)\b)")
_IDENTIFIER = lazy_pattern(r"[A-Za-z_][A-Za-z0-9_]*")


def quoted(text: str) -> str:
    """Return a string literal for `text`."""
    for plain, escaped in (("\\", "\\\\"), ('"', '\\"'), ("\n", "\\n"), ("\t", "\\t")):
        text = text.replace(plain, escaped)
    return f'"{text}"'


def is_name(text: str) -> bool:
    return _IDENTIFIER.fullmatch(text) is not None and text not in HARD_KEYWORDS


_OPERATORS = n.Binary | n.Pipe | n.Unary | n.Field | n.Method | n.Propagate


class ExpressionPrinter:
    """Prints at a given indentation level, or on a single line if `indent` is None."""

    def __init__(self, indent: int | None) -> None:
        self.indent = indent

    def inner(self) -> ExpressionPrinter:
        return type(self)(None if self.indent is None else self.indent + 1)

    @property
    def line(self) -> str:
        """The separator that starts a new line at this indentation."""
        return " " if self.indent is None else "\n" + "    " * self.indent

    # --- expressions -------------------------------------------------------------------------

    def expr(self, expr: n.Expr, minimum: int = -1) -> str:
        """Print an expression, parenthesized if its precedence is lower than `minimum`."""
        text, level = self._expr(expr)
        return f"({text})" if level < minimum else text

    def _expr(self, expr: n.Expr) -> tuple[str, int]:
        expr = as_written(expr)
        match expr:
            case n.Binary(op, left, right):
                return self._binary(op, left, right)
            case n.Pipe(left, right):
                level = 0 if isinstance(right, n.Call | n.Name) else POSTFIX
                start = 0 if isinstance(as_written(left), n.Pipe | n.Binary) else PREFIX
                text = f"{self.expr(left, start)} |> {self._piped(right, level)}"
                return text, 0
            case n.Unary(op, operand):
                return op + self._prefixed(op, operand), PREFIX
            case n.Match(sugar=True):
                return " ".join(expr.span.text.split()), PREFIX
            case n.Lambda(param) if " " in expr.params[0]:  # a function as a value
                return expr.span.text, POSTFIX
            case n.Lambda(param):
                head = f"({param})" if len(expr.params) > 1 else param
                return f"{head} => {self.body(expr.written)}", -1
            case n.If():
                return self._if(expr), -1
            case n.Match():
                return self._match(expr), -1
            case n.Int(value) if value < 0:
                return str(value), PREFIX
            case n.Float(value):
                return number_text(value), PREFIX if number_text(value)[0] == "-" else POSTFIX
            case _:
                return self._postfix(expr), POSTFIX

    def _binary(self, op: str, left: n.Expr, right: n.Expr) -> tuple[str, int]:
        """Print a binary operation, iterating over left-nested chains to avoid deep recursion."""
        level = PRECEDENCE[op]
        parts = [f" {op} {self.expr(right, level + 1)}"]
        while True:
            if not isinstance(left, n.Binary) or PRECEDENCE[left.op] < level + (
                level == COMPARISON
            ):
                break
            if PRECEDENCE[left.op] > level:
                break
            parts.append(f" {left.op} {self.expr(left.right, level + 1)}")
            left = left.left
        start = level + 1 if level == COMPARISON or isinstance(as_written(left), n.Pipe) else level
        parts.append(self.expr(left, max(start, 1)))
        return "".join(reversed(parts)), level

    def _piped(self, right: n.Expr, level: int) -> str:
        """Print the right side of a pipe. Parentheses keep `f` in `f().x` from being piped into."""
        inner: n.Expr = right
        while isinstance(inner, n.Field | n.Method | n.Propagate) and not n.is_call(inner):
            inner = inner.value if isinstance(inner, n.Propagate) else inner.target
        if inner is not right and n.is_call(as_written(inner)):
            return f"({self.expr(right)})"
        return self.expr(right, level)

    def _prefixed(self, op: str, operand: n.Expr) -> str:
        text = self.expr(operand, PREFIX)
        digit_first = text[0].isdigit() and not _AMOUNT_START.match(text)
        return f"({text})" if op == "-" and digit_first else text

    def _postfix(self, expr: n.Expr) -> str:
        """Print a primary expression and its chain of postfix operators, iteratively."""
        trailers: list[str] = []
        while True:
            match expr:
                case n.Field(target):
                    trailers.append(f".{expr.name}")
                case n.Method(target, n.INDEX, args):
                    trailers.append(f"[{self.args(args)}]")
                case n.Method(target, _, args):
                    trailers.append(f".{expr.name}({self.args(args)})")
                case n.Propagate(target):
                    trailers.append("?")
                    if isinstance(target, n.Propagate):
                        trailers.append(f"({self.expr(target)})")
                        return "".join(reversed(trailers))
                case _:
                    break
            if isinstance(target, n.Propagate) and target.span.start != expr.span.start:
                return f"({self.expr(target)})" + "".join(reversed(trailers))  # not `x?.name`
            expr = target
        start = self.expr(expr, POSTFIX) if trailers else self._primary(expr)
        return start + "".join(reversed(trailers))

    def _primary(self, expr: n.Expr) -> str:
        match expr:
            case n.Name(name):
                return (expr.span.text or name) if " " in name else name
            case n.RecordBuilder() | n.Merge():
                inside = ", ".join(self._entries(expr))
                return f"{{ {inside} }}" if inside else "{}"
            case n.Call(BACKFILL_SLOT.name, (n.Str(slot), n.Str(operation), _, _, *operands)):
                return f"{slot}.{operation}({self.args((*operands,))})"
            case n.Call(SETTING.name, (n.Str(name), _)):
                return name
            case n.Call(_, args):
                return f"{expr.name}({self.args(args)}){self._options(expr.audience)}"
            case n.Str():
                return string_text(expr)
            case n.Int(value):
                return str(value)
            case n.Bool(value):
                return "true" if value else "false"
            case n.Unit():
                return "()"
            case n.Duration(milliseconds, text):
                return text or f"{milliseconds}ms"
            case n.Percent(number, text):
                return text or f"{number_text(number)}%"
            case n.ListLit(items, is_tuple):
                return f"({self.args(items)})" if is_tuple else f"[{self.args(items)}]"
            case n.Record(name, fields):
                inside = ", ".join(_label(key) + self.expr(value) for key, value in fields)
                return f"{name} {{ {inside} }}" if inside else f"{name} {{}}"
            case n.Try(body):
                return f"try {{ {self.expr(body)} }}"
            case n.PythonCall(target, args):  # only for messages: it has no source form
                return f"{target}({self.args(args)})"
        if isinstance(expr, _OPERATORS | n.Lambda | n.If | n.Match | n.Float | n.ForRows):
            raise AssertionError(f"not a primary: {type(expr).__name__}")
        assert_never(expr)

    def _entries(self, call: n.Call) -> list[str]:
        """Print the entries of a record literal."""
        if not isinstance(call, n.RecordBuilder):
            return [*self._entries(part) for part in call.args if isinstance(part, n.Call)]
        texts = [f"...{self.expr(call.base)}"] if call.base else []
        for key, value in call.entries:
            plain = isinstance(key, n.Str) and not key.triple and is_name(key.value)
            name, text = self.expr(key).strip('"') if plain else self.expr(key), self.expr(value)
            short = key.span == value.span and text == name and len(call.args) > 2
            texts.append(name if short else f"{name}: {text}")
        return texts

    def args(self, args: tuple[n.Expr | n.NamedArgument, ...]) -> str:
        return ", ".join(
            _label(a.name) + self.expr(a.value) if isinstance(a, n.NamedArgument) else self.expr(a)
            for a in args
        )

    def header(self, expr: n.Expr) -> str:
        """Print an expression before a `{`, where a final capitalized name would open a record."""
        text = self.expr(expr)
        return f"({text})" if _UPPER_END.search(text) else text

    def _condition(self, expr: n.Expr) -> str:
        """Print a loop condition, where a leading `[` would open the loop's annotations."""
        text = self.header(expr)
        return f"({text})" if text.startswith("[") else text

    def body(self, body: n.Expr | n.Block) -> str:
        if isinstance(body, n.Block):
            return self.block(body)
        text = self.expr(body)
        return f"({text})" if text.startswith("{}") else text

    # --- match -------------------------------------------------------------------------------

    def _match(self, expr: n.Match) -> str:
        inner = self.inner()
        arms = []
        for i, arm in enumerate(expr.arms):
            after = expr.arms[i + 1].patterns[0] if i + 1 < len(expr.arms) else None
            arms.append(inner.line + inner.arm(arm, after))
        return f"match {self.header(expr.subject)} {{{''.join(arms)}{self.line}}}"

    def arm(self, arm: n.Arm, after: n.Pattern | None) -> str:
        """Print a match arm so that the next pattern, `after`, does not continue its body."""
        head = " || ".join(pattern_text(p) for p in arm.patterns)
        if arm.guard is not None:
            head += f" if {self.expr(arm.guard)}"
        body = self.body(arm.body)
        if not isinstance(arm.body, n.Block) and _continues(body, after):
            body = f"({body})"
        return f"{head} -> {body}"

    # --- statements --------------------------------------------------------------------------

    def block(self, block: n.Block) -> str:
        if not block.statements:
            return "{}"
        if len(_as_written(block.statements)) == 1:
            text = type(self)(None).statements(block.statements)[0]
            if self.indent is None or (len(text) <= WIDTH and "\n" not in text):
                return f"{{ {text} }}"
        inner = self.inner()
        lines = [inner.line + text for text in inner.statements(block.statements)]
        return f"{{{''.join(lines)}{self.line}}}"

    def statements(self, statements: tuple[n.Stmt, ...]) -> list[str]:
        """Print statements, adding parentheses where one would continue the previous one."""
        statements = _as_written(statements)
        texts = [self.stmt(s) for s in statements]
        for i in reversed(range(len(texts) - 1)):  # the added `(` may affect an earlier one
            end = {"(": _NAME_END, "{": _UPPER_END}.get(texts[i + 1][0])
            if end is not None and end.search(texts[i]):
                texts[i] = self.stmt(statements[i], closed=True)
        return texts

    def _assertion_word(self) -> str:
        return "assert"

    def _reason(self, otherwise: str) -> str:
        return quoted(otherwise)

    def stmt(self, stmt: n.Stmt | n.Step | n.Undo | n.End, *, closed: bool = False) -> str:
        """Print a statement. With `closed`, its last expression is parenthesized."""

        def value(expr: n.Expr) -> str:
            text = self.expr(expr)
            return f"({text})" if closed else text

        match stmt:
            case n.Let(_, expr, declared):
                annotation = "" if declared is None else f": {type_text(declared, True)}"
                return f"let {_binder(stmt)}{annotation} = {value(expr)}"
            case n.Assign(name, op, expr):
                return f"{name} {op} {value(expr)}"
            case n.Return(expr):
                return f"return {value(expr)}"
            case n.Ensure(expr):
                return f"{self._assertion_word()} {value(expr)}"
            case n.Require(constraint, otherwise, refusal):
                reason = self._reason(otherwise)
                if refusal is not None:
                    reason = f"{refusal.status} {value(refusal.value)}"
                    reason += f" at {self.expr(refusal.at)}" if refusal.at else ""
                return f"require {self.constraint(constraint)} else {reason}"
            case n.Emit(name, args):
                return f"emit {name}({self.args(args)}){self._options(stmt.audience)}"
            case n.ExprStmt(expr):
                return self._expr_stmt(expr, closed)
            case n.Step():
                return self._step(stmt)
            case n.Undo(body):
                return f"undo {self.block(body)}"
            case n.End(state):
                return f"end {state}" if state else "abort"
            case _:
                return self._control(stmt)

    def _step(self, step: n.Step) -> str:
        text = f"step {step.name}" + (f" [was {step.was.name}]: " if step.was else ": ")
        if step.result:
            declared = f": {type_text(step.type, True)}" if step.type else ""
            text += f"let {step.result.name}{declared} = "
        if step.kind != "call":
            text += f"{step.kind} "
        if step.is_deadline:
            text += "until "
        text += self.expr(step.value)
        if step.item and step.items:
            text += f" for {step.item.name} in {self.expr(step.items)}"
        error = f"{step.error.name} " if step.error else ""
        otherwise = f" else {error}{self.block(step.otherwise)}" if step.otherwise else ""
        return text + self._options(step.options) + otherwise

    def _control(
        self, stmt: n.If | n.For | n.Each | n.Later | n.While | n.Break | n.Continue
    ) -> str:
        match stmt:
            case n.If():
                return self._if(stmt)
            case n.For(_, iterable, body, bound):
                head = f"for {_bound(bound)}{_binder(stmt)} in {self.header(iterable)}"
                return f"{head} {self.block(body)}"
            case n.Each(size, iterable):
                head = f"each {size} {_binder(stmt.loop)} in {self.header(iterable)}"
                return f"{head} {self.block(stmt.loop.body)}"
            case n.Cancel(name, args):
                return f"cancel {name}({self.args(args)})"
            case n.Later(name, args, options):
                return f"later {name}({self.args(args)}){self._options(options + stmt.audience)}"
            case n.While(condition, body, bound):
                return f"while {_bound(bound)}{self._condition(condition)} {self.block(body)}"
            case n.Break():
                return "break"
            case n.Continue():
                return "continue"
            case _:
                assert_never(stmt)

    def _options(self, options: tuple[n.Option | n.Audience, ...]) -> str:
        return f" [{', '.join(map(self._option, options))}]" if options else ""

    def _option(self, option: n.Option | n.Audience) -> str:
        if isinstance(option, n.Audience):
            value = "" if option.value is None else f" {self.expr(option.value)}"
            return option.kind + value + (option.slot and f" of {option.slot}")
        joint = " per " if option.word == "rate" else ".."
        until = "" if option.until is None else f"{joint}{self.expr(option.until)}"
        if isinstance(option.value, n.Forever):
            return f"{option.word} forever"
        return f"{option.word} {self.expr(option.value)}{until}"

    def _expr_stmt(self, expr: n.Expr, closed: bool) -> str:
        text = self.expr(expr)
        word = _IDENTIFIER.match(text)
        invalid = (
            text.startswith(("-", "{}")) or _AMOUNT_START.match(text) or isinstance(expr, n.If)
        )
        if closed or invalid or (word and word.group() in ("emit", "signal", "later", "cancel")):
            return f"({text})"
        return text

    def _if(self, stmt: n.If) -> str:
        parts = []
        branch: n.Block | n.If | None = stmt
        while isinstance(branch, n.If):
            parts.append(f"if {self.header(branch.condition)} {self.block(branch.then)}")
            branch = branch.otherwise
        if branch is not None:
            parts.append(self.block(branch))
        return " else ".join(parts)

    def constraint(self, constraint: n.Constraint) -> str:
        if isinstance(constraint, n.Not):
            return f"!{self.constraint(constraint.operand)}"
        text = self.expr(constraint)
        return f"({text})" if text.startswith("!") else text


def _as_written(statements: tuple[n.Stmt, ...]) -> tuple[n.Stmt, ...]:
    """Return a block's statements in source form, moving the `rest` of each `each` back out."""
    while statements and isinstance(last := statements[-1], n.Each) and last.rest is not None:
        alone = n.Each(last.size, last.iterable, last.step, span=last.span)
        statements = (*statements[:-1], alone, *last.following.statements)
    return statements


def _binder(node: n.Let | n.For) -> str:
    return node.name if node.pattern is None else pattern_text(node.pattern)


def _label(field: str) -> str:
    return field if field == n.SHARED else f"{field}: "


def _bound(bound: int | None) -> str:
    return "" if bound is None else f"[loop_bound({bound})] "


def _continues(body: str, after: n.Pattern | None) -> bool:
    """Return whether the next arm's pattern would parse as a continuation of `body`."""
    if isinstance(after, n.LiteralPattern) and isinstance(after.value, n.Unit):
        return _NAME_END.search(body) is not None
    return isinstance(after, n.MapPattern) and _UPPER_END.search(body) is not None


def number_text(value: float) -> str:
    """Return a Float literal. Infinity is written as an overflowing exponent."""
    text = repr(value)
    return text.replace("inf", "1e999")


def string_text(literal: n.Str) -> str:
    """Return a string literal in its original quote style. Triple-quoted text is not indented."""
    if literal.type is not None:
        return literal.value
    if literal.triple:
        return f'"""\n{literal.value}\n"""'
    return quoted(literal.value)


def pattern_text(pattern: n.Pattern) -> str:
    match pattern:
        case n.Wildcard():
            return "_"
        case n.Binding(name):
            return name
        case n.LiteralPattern(value):
            return ExpressionPrinter(None).expr(value)
        case n.RangePattern(low, high):
            return f"{low}..{high}"
        case n.PrefixPattern(prefix, rest):
            return f"{quoted(prefix)} + {rest}"
        case n.MapPattern(fields):
            return f"{{{_fields(fields)}}}"
        case n.ListPattern(items, is_tuple=True):
            return f"({', '.join(map(pattern_text, items))})"
        case n.ListPattern(items, tail):
            more = [] if tail is None else [f"...{pattern_text(tail)}"]
            return f"[{', '.join([*map(pattern_text, items), *more])}]"
        case n.VariantPattern(name, type_name, shape, items, fields, rest):
            full = name if type_name is None or "." in name else f"{type_name}::{name}"
            if shape == "tuple":
                return f"{full}({', '.join(pattern_text(p) for p in items)})"
            if shape == "struct":
                inside = ", ".join(filter(None, (_fields(fields), ".." if rest else "")))
                return f"{full} {{ {inside} }}" if inside else f"{full} {{}}"
            return full
        case _:
            assert_never(pattern)


def _fields(fields: tuple[tuple[str, n.Pattern], ...]) -> str:
    return ", ".join(
        name if pattern == n.Binding(name) else _label(name) + pattern_text(pattern)
        for name, pattern in fields
    )


def expr_text(expr: n.Expr) -> str:
    """Return the source text of an expression, on one line."""
    return ExpressionPrinter(None).expr(expr)


def _argument_text(argument: n.Expr) -> str:
    """Return a constraint's argument. The parser keeps a constant's name as a String's value."""
    is_constant = (
        isinstance(argument, n.Str)
        and not argument.parts
        and argument.value == argument.span.text != ""
    )
    return argument.span.text if is_constant else expr_text(argument)


def type_text(ref: n.TypeRef, constraints: bool = False) -> str:
    """Return a type in source form, such as `Map<String, Int?>`, by default without constraints."""
    inside = ", ".join(type_text(arg, constraints) for arg in ref.args)
    if ref.name == n.TUPLE:
        return f"({inside})"
    text = f"{ref.name}<{inside}>" if inside else ref.name
    if ref.optional:
        text += "?"
    listed = ", ".join(
        one.name + "".join(f"({_argument_text(arg)})" for arg in one.args)
        for one in ref.constraints
    )
    return f"{text} [{listed}]" if constraints and listed else text


def param_text(param: n.Param) -> str:
    """Return a parameter or field in source form, such as `limit: Int = 20`."""
    declared = type_text(param.type, constraints=True)
    default = "" if param.default is None else f" = {expr_text(param.default)}"
    return f"...{declared}" if param.name == n.SHARED else f"{param.name}: {declared}{default}"


def params_text(params: Iterable[n.Param]) -> str:
    """Return a parameter list in source form, without its parentheses."""
    return ", ".join(map(param_text, params))


def signature_text(handler: n.Handler) -> str:
    """Return a handler's name, type parameters, parameters and result type in source form."""

    def written(node: n.Node) -> n.Node:
        if isinstance(node, n.TypeRef) and node.body is not None:
            return replace(node, name="Response", args=(node.body,))
        if isinstance(node, n.TypeRef) and node.variable:
            return replace(node, name=node.variable)
        return node

    generic = f"<{', '.join(handler.type_params)}>" if handler.type_params else ""
    params = params_text(rewrite(param, written) for param in handler.params)
    result = handler.response or handler.returns
    returns = f" -> {type_text(rewrite(result, written))}" if result else ""
    return f"{handler.name}{generic}({params}){returns}"


def calendar_text(calendar: n.Calendar) -> str:
    """Return a calendar schedule as it is written after `every`."""
    days = ", ".join(calendar.weekdays) or "day"
    if calendar.day:
        days = f"month on {'last' if calendar.day == n.LAST_DAY else calendar.day}"
    return f"{days} at {', '.join(calendar.times)} in {quoted(calendar.zone)}"
