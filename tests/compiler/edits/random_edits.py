"""Seeded edits of a project. Most keep it valid, and the others must get the same errors."""

import re
from pathlib import Path

from somac.frontend import nodes as n
from somac.frontend.ast_walk import walk
from somac.frontend.parser import parse
from somac.frontend.source import Source


class Editor:
    """Each public method returns a file of the project with its new text, or None."""

    def __init__(self, folder, rng):
        self._folder, self._rng = folder, rng
        self._trees = {}

    def _nodes(self, kind, root=None):
        if root is not None:
            return [node for node in walk(root) if isinstance(node, kind)]
        found = []
        for file in sorted(self._folder.rglob("*.cell")):
            key = file, file.read_text("utf-8")
            if key not in self._trees:
                self._trees[key] = parse(Source(str(file), key[1])).module
            found += self._nodes(kind, self._trees[key]) if self._trees[key] else ()
        return found

    def _replace(self, nodes, change):
        """Replace the text of one of some nodes by `change(text)`."""
        if not nodes:
            return None
        span = self._rng.choice(nodes).span
        text = span.source.text
        return Path(span.source.path), text[: span.start] + change(span.text) + text[span.end :]

    def _in_handlers(self, kind, handlers=None):
        handlers = self._nodes(n.Handler) if handlers is None else handlers
        return [node for handler in handlers for node in self._nodes(kind, handler.body)]

    def _helpers(self):
        """Return the handlers whose name another file calls."""
        calls = {(x.name, x.span.source.path) for x in self._nodes(n.Call | n.Method)}
        return [
            handler
            for handler in self._nodes(n.Handler)
            if any(
                name == handler.name and path != handler.span.source.path for name, path in calls
            )
        ] or self._nodes(n.Handler)

    def literal(self):
        return self._replace(self._in_handlers(n.Int), lambda text: f"({text} + 1)")

    def statement(self):
        return self._replace(
            self._in_handlers(n.ExprStmt | n.Require | n.Later | n.Emit), lambda _: ""
        )

    def body(self):
        bodies = [handler.body for handler in self._nodes(n.Handler)]
        return self._replace(bodies, lambda _: '{ fail(500, "removed") }')

    def helper(self):
        added = self._rng.choice(["print(1)", "random()", "let unused = 1"])
        return self._replace([x.body for x in self._helpers()], lambda x: f"{{\n{added}\n{x[1:]}")

    def lines(self):
        return self._replace(self._nodes(n.Handler | n.Cell), lambda text: f"// moved\n  {text}")

    def handler(self):
        added = f"on added_{self._rng.randrange(1000)}() {{ 1 }}\n"
        return self._replace(
            self._nodes(n.Handler), self._rng.choice([lambda _: "", added.__add__])
        )

    def query(self):
        listed = [field for field in self._in_handlers(n.Field) if field.name == "values"]
        return self._replace(listed, lambda text: f"({text} |> reverse)")

    def record(self):
        fields = [field for record in self._nodes(n.RecordFields) for field in record.fields]
        added = self._rng.choice(["Int?", "Int = 1", 'String? [wire("Added")]'])
        name = f"added_{self._rng.randrange(1000)}"
        return self._replace(fields, lambda text: f"{name}: {added}, {text}")

    def label(self):
        fields = [field for record in self._nodes(n.RecordFields) for field in record.fields]
        plain = [field.type for field in fields if not field.type.constraints]
        return self._replace(plain, lambda text: f'{text} [label("Changed")]')

    def constant(self):
        numbers = [x for const in self._nodes(n.Const) for x in self._nodes(n.Int, const)]
        return self._replace(numbers, lambda text: f"{text}0")

    def route(self):
        return self._replace(self._nodes(n.Route), lambda text: re.sub('"$', '/moved"', text))

    def policy(self):
        bodies = [x.rows.body for x in self._nodes(n.Policy) if x.rows]
        return self._replace(bodies, lambda _: '{ caller.user == "root" }')

    def imports(self):
        if not (uses := self._nodes(n.Use)):
            return None
        use = self._rng.choice(uses)
        file, text = self._replace([use], lambda _: "")
        return file, self._rng.choice([text, f"{use.span.text}\n{text}"])

    def python(self):
        if not (files := sorted(self._folder.glob("*.py"))):
            return None
        text = (file := self._rng.choice(files)).read_text("utf-8")
        return file, re.sub(r"(?m)^((?:async )?def \w+\()", r"\1added, ", text)

    def manifest(self):
        text = (file := self._folder / "soma.toml").read_text("utf-8")
        option = self._rng.choice(["grace = 5", "docs = false", "unknown = 1"])
        if "[serve]" not in text:
            text += "\n[serve]\n"
        return file, text.replace("[serve]\n", f"[serve]\n{option}\n")


KINDS = [name for name in vars(Editor) if not name.startswith("_")]


class BodyEditor(Editor):
    """Adds edits that leave all declarations as they are."""

    def _statements(self, handlers=None):
        return [*block.statements for block in self._in_handlers(n.Block, handlers)]

    def message(self):
        plain = [x for x in self._in_handlers(n.Str) if x.span.text.startswith('"') and x.value]
        return self._replace(plain, lambda text: f'"x{text[1:]}')

    def misspelling(self):
        return self._replace(self._in_handlers(n.Name | n.Field), lambda text: f"{text}x")

    def condition(self):
        tests = [x for x in self._in_handlers(n.Binary) if x.op in ("==", "!=", "<", ">", "&&")]
        return self._replace(tests, self._rng.choice(["!({})".format, lambda _: "true"]))

    def result(self):
        """Change the type that callers get."""
        helpers = [x for x in self._nodes(n.Handler) if not x.returns and not x.routes]
        value = self._rng.choice(["1", '"text"', "[1.5]", "{ id: 1 }", "()"])
        return self._replace([x.body for x in helpers], lambda text: f"{text[:-1]}\n{value}\n}}")

    def copied_statement(self):
        """Give a body the call, the write or the job of another."""
        if not (statements := self._statements()):
            return None
        target = self._rng.choice(statements)
        near = [x for x in statements if x.span.source is target.span.source]
        return self._replace([target], lambda text: f"{self._rng.choice(near).span.text}\n{text}")

    def copied_body(self):
        """Give a handler the body of another that has the same parameters."""
        handlers = self._nodes(n.Handler)
        model = self._rng.choice(handlers)
        bodies = [x.body for x in handlers if x.params == model.params and x is not model]
        return self._replace(bodies, lambda _: model.body.span.text)

    def order(self):
        calls = [x for x in self._in_handlers(n.Call) if x.name in ("filter", "take")]
        return self._replace(calls, lambda text: f"reverse() |> {text}")

    def warning(self):
        added = self._rng.choice(['let unused = "${x}"', "sleep(5)", "let spare = 1 == 1"])
        return self._replace(self._statements(), lambda text: f"{added}\n{text}")

    def comment(self):
        return self._replace(self._statements(), lambda text: f"// moved\n  {text}")

    def opening_check(self):
        """Add a check that a button copies, to a route or to a helper that it may call."""
        handlers = [x for x in self._nodes(n.Handler) if not isinstance(x, n.Page)]
        checking = [x.body for x in handlers if self._nodes(n.Require, x)]
        limit = self._rng.randrange(1, 1000)
        check = f'require to_string(now_ms()) != "{limit}" else 409 "Not before {limit}."'
        return self._replace(checking, lambda text: f"{{\n{check}\n{text[1:]}")

    def page(self):
        """Copy, move or remove a part of a page. A copied button needs further names."""
        parts = self._nodes(n.Button | n.Column | n.Heading)
        change = self._rng.choice(["{0}\n{0}".format, "\n{}".format, lambda _: ""])
        return self._replace(parts, change)

    def test(self):
        bodies = [test.body for test in self._nodes(n.Test)]
        return self._replace(bodies, lambda text: f"{{\nassert 1 < 2\n{text[1:]}")


KINDS_IN_BODIES = [
    *("literal", "statement", "body", "helper", "lines", "query", "constant"),
    *(name for name in vars(BodyEditor) if not name.startswith("_")),
]
