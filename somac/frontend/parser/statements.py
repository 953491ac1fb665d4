"""Statements and constraints (core 2.7, 2.8)."""

from __future__ import annotations

from .. import nodes as n
from ..source import Span
from .builder_base import word
from .expressions import ExpressionBuilder
from .parse_tree import ParseTree


class StatementBuilder(ExpressionBuilder):
    def visit_block(self, tree: ParseTree) -> n.Block:
        statements: tuple[n.Stmt, ...] = self.all(tree.kids)
        if any(isinstance(statement, n.Each) for statement in statements):
            statements = self._in_steps(tree, statements)
        return n.Block(statements, span=self.span(tree))

    def _in_steps(self, tree: ParseTree, statements: tuple[n.Stmt, ...]) -> tuple[n.Stmt, ...]:
        """Gives each `each` the statements that follow it."""
        depth = self.depth
        for index in reversed(range(len(statements) - 1)):
            before, rest = statements[index], statements[index + 1 :]
            if isinstance(before, n.Each):
                self.enter(tree)
                span = Span(self.source, rest[0].span.start, rest[-1].span.end)
                following = n.Lambda("the rest", n.Block(rest, span=span), span=span)
                whole = n.Each(
                    before.size, before.iterable, before.step, following, span=before.span
                )
                statements = (*statements[:index], whole)
        self.depth = depth
        return statements

    def visit_let(self, tree: ParseTree) -> n.Let:
        name, value = tree.kids
        return n.Let(word(name), self.build(value), span=self.span(tree))

    def visit_assign(self, tree: ParseTree) -> n.Assign:
        name, op, value = tree.kids
        return n.Assign(word(name), word(op), self.build(value), span=self.span(tree))

    def visit_return(self, tree: ParseTree) -> n.Return:
        return n.Return(self.only(tree), span=self.span(tree))

    def visit_if(self, tree: ParseTree) -> n.If:
        condition, then, *rest = tree.kids
        self._check_chain(tree, rest)
        otherwise: n.Block | n.If | None = None
        if rest and rest[-1].name == "else":
            otherwise = self.only(rest.pop())
        for branch in reversed(rest):
            test, block = branch.kids
            span = self.place(self._after_else(branch), tree.end)
            otherwise = n.If(self.build(test), self.build(block), otherwise, span=span)
        return n.If(self.build(condition), self.build(then), otherwise, span=self.span(tree))

    def visit_for(self, tree: ParseTree) -> n.For:
        *options, name, iterable, body = tree.kids
        return n.For(
            word(name),
            self.build(iterable),
            self.build(body),
            self._loop_bound(options),
            span=self.span(tree),
        )

    def visit_while(self, tree: ParseTree) -> n.While:
        *options, condition, body = tree.kids
        bound = self._loop_bound(options)
        return n.While(self.build(condition), self.build(body), bound, span=self.span(tree))

    def visit_each(self, tree: ParseTree) -> n.Each:
        size, name, iterable, body = tree.kids
        span, items = self.span(tree), f"{word(name)} items"
        place = self.span(iterable)
        loop = n.For(word(name), n.Name(items, span=place), self.build(body), span=span)
        step = n.Lambda(items, n.Block((loop,), span=span), span=span)
        return n.Each(int(word(size)), self.build(iterable), step, span=span)

    def visit_later(self, tree: ParseTree) -> n.Later:
        name, arguments, *options = tree.kids
        listed: tuple[n.Option, ...] = self.all(options[0].kids) if options else ()
        return n.Later(word(name), self.build(arguments), listed, span=self.span(tree))

    def visit_cancel(self, tree: ParseTree) -> n.Cancel:
        name, arguments = tree.kids
        return n.Cancel(word(name), self.build(arguments), span=self.span(tree))

    def visit_later_option(self, tree: ParseTree) -> n.Option:
        name, value, *until = tree.kids
        last: n.Expr | None = self.only(until[0]) if until else None
        given: n.Expr | n.Forever = self.build(value)
        if word(name) == "tries" and given == n.Name("forever"):
            given = n.Forever(span=given.span)
        return n.Option(word(name), given, last, span=self.span(tree))

    def _loop_bound(self, options: list[ParseTree]) -> int | None:
        """The number of `[loop_bound(N)]`; other annotations of a loop mean nothing."""
        properties: tuple[n.Property, ...] = self.build(options[0]) if options else ()
        for prop in properties:
            if prop.name == "loop_bound" and prop.args and isinstance(prop.args[0], n.Int):
                return prop.args[0].value
        return None

    def visit_break(self, tree: ParseTree) -> n.Break:
        return n.Break(span=self.span(tree))

    def visit_continue(self, tree: ParseTree) -> n.Continue:
        return n.Continue(span=self.span(tree))

    def visit_ensure(self, tree: ParseTree) -> n.Ensure:
        return n.Ensure(self.only(tree), span=self.span(tree))

    def visit_require(self, tree: ParseTree) -> n.Require:
        constraint, otherwise = tree.kids
        if otherwise.name == "refusal":
            refusal = self.build(otherwise)
            return n.Require(self.build(constraint), "", refusal, span=self.span(tree))
        is_text = otherwise.name == "string"
        text = self.plain_string(otherwise) if is_text else word(otherwise)
        return n.Require(self.build(constraint), text, span=self.span(tree))

    def visit_refusal(self, tree: ParseTree) -> n.Refusal:
        status, value = self.all(tree.kids)
        return n.Refusal(status.value, value, span=self.span(tree))

    def visit_emit(self, tree: ParseTree) -> n.Emit:
        name, arguments = tree.kids
        return n.Emit(word(name), self.build(arguments), span=self.span(tree))

    def visit_expr_stmt(self, tree: ParseTree) -> n.ExprStmt:
        return n.ExprStmt(self.only(tree), span=self.span(tree))

    def visit_not_constraint(self, tree: ParseTree) -> n.Not:
        return n.Not(self.only(tree), span=self.span(tree))

    # --- properties, also of slots and machines ----------------------------------------------

    def visit_properties(self, tree: ParseTree) -> tuple[n.Property, ...]:
        return self.all(tree.kids)

    def visit_property(self, tree: ParseTree) -> n.Property:
        name, *args = tree.kids
        values = self.all(args[0].kids) if args else ()
        return n.Property(word(name), values, span=self.span(tree))

    def visit_property_value(
        self, tree: ParseTree
    ) -> n.Int | n.Float | n.Str | n.Bool | n.Percent | n.Duration:
        child = tree.kids[0]
        if child.name == "name":
            return n.Str(word(child), (word(child),), span=self.span(tree))
        value: n.Int | n.Float | n.Str | n.Bool | n.Percent | n.Duration = self.build(child)
        return value
