"""Translates SQL statements, inline or passed to a driver, to operations on slots and lists."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from ..text_edits import Edit
from .block_delimiters import BlockScanner
from .explanations import Untranslatable
from .expression_parser import ForeignNode, ForeignParseError, ForeignParser
from .expression_translator import ForeignTranslator
from .lexer import tokenize_foreign
from .tokens import Suggestion

Words = list[str]

_ASKED = "slots are asked in the language itself: `orders.values |> filter(o => …)`"
_WRITTEN = "a slot is written by its keys, with `set` and `delete`"
_BEGINS = re.compile(
    r"(?i)select\b[^{}]*?\bfrom\s+\w|insert\s+(?:or\s+\w+\s+)?into\b|update\s+\w+\s+set\b"
    r"|delete\s+from\b"
)
_TRANSACTION = re.compile(
    r"(?:BEGIN|COMMIT|START TRANSACTION)(?: TRANSACTION| WORK)?;?|\w+\.commit\(\);?"
)
_IF = re.compile(r"\bIF\b[^{}]*?\bEND IF;?")
_WORDS = {
    **{"IF": "if", "THEN": "{", "ELSIF": "} else if", "ELSE": "} else {", "RETURN": "return"},
    **{"END IF": "}", "END IF;": "}", ";": ""},
}
_CLAUSES = frozenset(
    ["from", "where", "group", "order", "having", "limit", "offset", "set", "values", "join", "on"]
)
_GOES_ON = _CLAUSES - {"on"} | {"and", "or", "inner", "left"}
_SIGNS = frozenset(["and", "or", "not", "in", "is", "like", "between"])
_COMPARES = _SIGNS - {"and", "or"} | {"=", "==", "<", ">", "<=", ">=", "<>", "!="}
_CONSTANTS = {"null": "()", "true": "true", "false": "false"}
_MEASURES = frozenset(["count", "sum", "avg", "min", "max"])
_RUNS = frozenset(["execute", "query", "exec", "run", "all", "get", "fetch"])
_PLAIN = frozenset(["Int", "Float", "String", "Bool"])


def suggest_sql(text: str, position: int) -> Iterator[Suggestion]:
    """Yield suggestions for the SQL statement at an offset."""
    lines = BlockScanner(text)
    place = min(lines.at(position), len(lines.tokens) - 1)
    if place < 0:
        return
    begin = lines.line_start(place)
    row = text[lines.start(begin) : lines.tokens[lines.line_stop(begin) - 1].end]
    if (
        _TRANSACTION.fullmatch(row)
        and row.partition(".")[0] not in ForeignTranslator(text).names.slots
    ):
        reason = "each call of a handler is a transaction already"
        start = lines.start(begin)
        yield Suggestion(start, start + len(row), reason, (Edit(start, start + len(row)),))
        return
    for found_if in _IF.finditer(text):
        if found_if.start() <= position < found_if.end():
            yield _procedure(found_if)
    while begin and _continues_statement(lines, begin):
        begin = lines.line_start(begin - 1)
    for head in range(begin, lines.line_stop(place)):
        try:
            found = _bare_sql(lines, head) or _driver_call(lines, head)
        except (
            ForeignParseError,
            Untranslatable,
            RecursionError,
            LookupError,
            ValueError,
            StopIteration,
        ):
            return
        if found is not None:
            yield found
            return


def _procedure(found: re.Match[str]) -> Suggestion:
    """Rewrite procedural SQL's `IF c THEN RETURN a; ELSE … END IF;`."""
    made = re.sub(r"END IF;?|;|\b[A-Z]+\b", lambda word: _WORDS.get(word[0], word[0]), found[0])
    reason = "a condition is `if c { … } else { … }`, in small letters"
    return Suggestion(*found.span(), reason, (Edit(*found.span(), made),))


def _continues_statement(lines: BlockScanner, place: int) -> bool:
    """Return whether the first token of a line continues an SQL statement."""
    word, following = lines.word(place), lines.word(place + 1)
    variable = word.islower() and (lines.first(place + 1) or following in (".", "=", "+=", "|>"))
    return (word.lower() in _GOES_ON and not variable) or lines.word(place - 1) == ","


def _bare_sql(lines: BlockScanner, head: int) -> Suggestion | None:
    start = lines.start(head)
    if lines.word(head - 1) in (".", "|>") or not _BEGINS.match(lines.text, start):
        return None
    stop = head + 1
    while stop < len(lines.tokens) and lines.word(stop) not in (";", ")", "}", "{"):
        if lines.first(stop) and not _continues_statement(lines, stop):
            break
        stop = lines.partner(stop) + 1 if lines.word(stop) == "(" else stop + 1
    end = lines.tokens[stop - 1 + (lines.word(stop) == ";")].end
    found = _suggestion(lines, start, end, [t.word for t in lines.tokens[head:stop]])
    if lines.word(head - 2).lower() == "exists" and lines.word(stop) == ")":
        asked = Edit(
            lines.start(head - 2), lines.tokens[stop].end, f"len({found.edits[0].text}) > 0"
        )
        return found._replace(edits=(asked,))
    return found


def _driver_call(lines: BlockScanner, head: int) -> Suggestion | None:
    """Translate a driver call such as `db.query("SELECT … WHERE id = ?", [id])`."""
    if lines.word(head + 1) != "." or lines.word(head + 2) not in _RUNS:
        return None
    first = head - (lines.word(head - 1) == "await")
    call = ForeignParser(lines.text, head).expression()
    end = call.end
    while call.parts and call.parts[0].kind != "name":  # `.fetchall()`
        call = call.parts[0]
    written = call.parts[1].word.lstrip("f").strip("\"'`").strip() if call.parts[1:] else ""
    if not _BEGINS.match(written):
        return None
    values: Sequence[ForeignNode] = call.parts[2:]
    if len(values) == 1 and values[0].kind in ("list", "tuple"):
        values = values[0].parts
    given = iter(map(ForeignTranslator(lines.text).free, values))
    written = re.sub(r"'?\$?\{(\w+)\}'?", r"\1", written)
    written = re.sub(r"\?|%s|\$[0-9]", lambda _: next(given, "()"), written)
    words = [token.word for token in tokenize_foreign(written.rstrip(";"))]
    return _suggestion(lines, lines.start(first), end, words)


def _suggestion(lines: BlockScanner, start: int, end: int, words: Words) -> Suggestion:
    statement = _SqlStatement(lines, start, words)
    made: str = getattr(statement, statement.verb)()
    reason = _ASKED if statement.verb == "select" else _WRITTEN
    return Suggestion(start, end, reason, (Edit(start, end, made),))


def _split(words: Words, *at: str) -> list[Words]:
    """Split `words` before each of the separators `at` that is outside parentheses."""
    depth, marks = 0, [0]
    for place, word in enumerate(words):
        depth += (word == "(") - (word == ")")
        if place and depth == 0 and word.lower() in at and words[place - 1] != ".":
            marks.append(place)
    return [words[a:b] for a, b in pairwise([*marks, len(words)])]


def _split_commas(words: Words) -> list[Words]:
    return [part[1:] if part[:1] == [","] else part for part in _split(words, ",")]


def _quoted_names(names: Sequence[str]) -> str:
    return ", ".join(f'"{name}"' for name in names)


class _SqlStatement:
    """An SQL statement split into clauses. The method named after its verb translates it."""

    def __init__(self, lines: BlockScanner, start: int, words: Words) -> None:
        self.writer, self.start = ForeignTranslator(lines.text), start
        self.margin = lines.margin(lines.at(start))
        self.verb = words[0].lower()
        words = [word for word in words if word.lower() not in ("inner", "by")]
        self.clauses = {part[0].lower(): part[1:] for part in _split(words, *_CLAUSES, "into")}
        self.table = self.clauses[next(c for c in ("from", "into", "update") if c in self.clauses)][
            0
        ]
        held = re.search(rf"\b{self.table}\s*:\s*Map<\s*\w+\s*,\s*(\w+)", lines.text)
        self.plain = held is not None and held[1] in _PLAIN  # the values are scalars, not rows

    def value(self, words: Words, column: str = "row.{}") -> str:
        """Translate an expression. A name is a column if it is compared or is not a variable."""
        made = []
        words = [w for k, w in enumerate(words) if "." not in words[k : k + 2]]  # `u.age`
        for word, following in zip(words, [*words[1:], ""], strict=True):
            small, compared = word.lower(), following.lower() in _COMPARES
            if word[0] in ":@$" and word[1:].isidentifier():
                made.append(word[1:])
            elif small in _SIGNS or small in _CONSTANTS or not word.isidentifier():
                made.append(
                    {"=": "==", **_CONSTANTS}.get(small, small if small in _SIGNS else word)
                )
            elif following == "(":
                made.append(f"{small}\0")
            else:
                own = compared or not self.writer.known(word, self.start)
                made.append(column.format(word) if own else word)
        text = " ".join(made).replace("\0 ", "")
        writer, reader = ForeignTranslator(text), ForeignParser(text, 0)
        node = reader.expression()
        if reader.token.kind != "end":
            raise ForeignParseError(reader.word)
        return re.sub(r"\( | \)| ,", lambda m: m[0].strip(), writer.free(node))

    @property
    def key(self) -> str | None:
        """The key that the WHERE clause selects, or None if it is not a lookup by key."""
        where = self.clauses.get("where", [])
        single = where[1:2] == ["="] and len(_split(where, "and", "or")) == 1
        named = single and (where[0] in ("id", "key") or (self.plain and not where[2].isdigit()))
        return self.value(where[2:]) if named and self.table in self.writer.names.slots else None

    def select(self) -> str:
        columns = _split_commas(self.clauses["select"])
        if self.plain and self.key is not None:
            return f"{self.table}.get({self.key})"
        once = columns[0][0].lower() == "distinct"
        columns[0] = columns[0][once:]
        text = self._rows(self.table)
        if "join" in self.clauses:
            text += self._joined()
        if "where" in self.clauses:
            test = self.value(self.clauses["where"], "row" if self.plain else "row.{}")
            text += f" |> filter(row => {test})"
        measures = [(c[0].lower(), c[c.index(")") - 1]) for c in columns if c[1:2] == ["("]]
        if "group" in self.clauses:
            asked = [f"{column}:{what}" for what, column in measures if what != "count"]
            by = self.clauses["group"][-1]
            return self._order_and_limit(
                f"{text} |> agg({_quoted_names([by, *(asked or [f'{by}:count'])])})"
            )
        if measures:
            return self._aggregate(text, *measures[0])
        text = self._order_and_limit(text)
        names = [_split(c, "as")[0][-1] for c in columns]
        if all(map(str.isidentifier, names)) and not self.plain:
            text += f" |> select({_quoted_names(names)})"
        return text + " |> distinct()" * once

    def _rows(self, table: str) -> str:
        return self.writer.opened(ForeignNode("name", self.start, self.start, table), "values").word

    def _joined(self) -> str:
        """Return the pipeline stage that merges each row with its match in the joined table."""
        other, on = self.clauses["join"], self.clauses["on"]
        mine, _, theirs = (on[:3], on[3], on[4:7]) if on[4] in other else (on[4:7], "", on[:3])
        found = f"{self._rows(other[0])} |> find(other => other.{theirs[-1]} == row.{mine[-1]})"
        return f" |> map(row => merge(({found}) ?? map(), row))"

    def _aggregate(self, rows: str, what: str, column: str) -> str:
        if what not in _MEASURES:
            raise Untranslatable(what)
        if what == "count":
            return f"len({rows})"
        if self.plain:
            rows += f' |> map(v => map("{column}", v))'
        made = f'{rows} |> {what}_by("{column}")'
        return f"({made}).{column}" if what in ("min", "max") else made

    def _order_and_limit(self, text: str) -> str:
        """Append ORDER BY, HAVING, OFFSET and LIMIT. Sorting is stable, so keys go in reverse."""
        for order in reversed(
            _split_commas(self.clauses["order"]) if "order" in self.clauses else []
        ):
            way = order[-1].lower()
            column = order[-2] if way in ("asc", "desc") else order[-1]
            column = "count" if column == ")" else column
            text += f" |> sort_by({_quoted_names([column, *['desc'] * (way == 'desc')])})"
        if "having" in self.clauses:
            counted = re.sub(r"(?i)count \( \S+ \)", "count", " ".join(self.clauses["having"]))
            text += f" |> filter(row => {self.value(counted.split())})"
        for clause, function in (("offset", "drop"), ("limit", "top")):
            if clause in self.clauses:
                text += f" |> {function}({self.value(self.clauses[clause], '{}')})"
        return text

    def insert(self) -> str:
        columns = [c[0] for c in _split_commas(self.clauses["into"][2:-1]) if c]
        made = []
        for row in _split_commas(self.clauses["values"]):
            values = [self.value(v, "{}") for v in _split_commas(row[1:-1])]
            entries = ", ".join(f'"{c}", {v}' for c, v in zip(columns, values, strict=False))
            whole = f"map({entries})" if columns else f"[{', '.join(values)}]"
            if self.writer.names.slots.get(self.table) == "List":
                made.append(f"{self.table}.append({values[0] if len(values) == 1 else whole})")
            elif len(values) == 2 and (self.plain or not columns):
                made.append(f"{self.table}.set({values[0]}, {values[1]})")
            else:
                keys = (v for c, v in zip(columns, values, strict=False) if c in ("id", "key"))
                made.append(f"{self.table}.set({next(keys, 'next_id()')}, {whole})")
        return f"\n{self.margin}".join(made)

    def update(self) -> str:
        key = self.key or "key"
        row = f"{self.table}.get({key})" if self.key else "row"
        changes = _split_commas(self.clauses["set"])
        if self.plain:
            return self._for_rows(f"{self.table}.set({key}, {self.value(changes[0][2:], row)})")
        new = ", ".join(f'"{c[0]}", {self.value(c[2:], row + ".{}")}' for c in changes)
        return self._for_rows(f"{self.table}.set({key}, {row} |> with({new}))")

    def delete(self) -> str:
        return self._for_rows(f"{self.table}.delete({self.key or 'key'})")

    def _for_rows(self, done: str) -> str:
        """Apply the statement `done` to each row that matches the WHERE clause."""
        if self.key is not None:
            return done
        if "where" in self.clauses:
            test = self.value(self.clauses["where"], "row" if self.plain else "row.{}")
            done = f"if {test} {{ {done} }}"
        rows = [f"for key in {self.table}.keys {{", f"    let row = {self.table}.get(key)"]
        return f"\n{self.margin}".join([*rows[: 1 + ("row" in done)], f"    {done}", "}"])
