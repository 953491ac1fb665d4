"""Suggestions for foreign statements and for the expressions within a line."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ..text_edits import Edit
from .explanations import ATOM, SuggestionReason, Untranslatable
from .expression_parser import ForeignNode, ForeignParseError, ForeignParser
from .expression_translator import ForeignTranslator
from .keywords import BINDERS, TYPES
from .lexer import ForeignToken, tokenize_foreign
from .library_equivalents import CHANGES, MAP_CHANGES, normalize_name
from .pop_expressions import suggest_pop
from .tokens import Suggestion, SuggestionPart
from .type_names import parse_declaration

_CONDITIONS = frozenset(
    ["if", "elif", "elsif", "elseif", "while", "unless", "until", "match", "switch", "case", "when"]
)
"""Keywords that precede a condition."""
_SKIPPED = _CONDITIONS | frozenset(
    [
        "{",
        "}",
        ";",
        ",",
        "(",
        ")",
        "return",
        "else",
        "let",
        "each",
        "emit",
        "yield",
        "then",
        "do",
        "end",
        "ensure",
        "in",
        "of",
    ]
)
_HEADS = _CONDITIONS | frozenset(["for", "in", "of", "else"])
_GOES_ON = frozenset(
    [".", "?.", "&.", "|>", "||", "&&", "??", ")", "]", "?", ":", "and", "or", "+"]
)
_OPENS = frozenset(["(", "[", ",", "+", "&&", "||", "=", "|>", "=>", "->", "?", ":", "and", "or"])
_VALUES = frozenset(["=", "return", "(", ",", ":=", "+=", "["])
"""Tokens after which a brace starts a map literal."""
_DECLARATIONS = frozenset(["cell", "memory", "state", "on", "face", "scale", "use", "signal"])


def suggest_expressions(text: str, position: int) -> Iterator[Suggestion]:
    """Yield suggestions for the foreign expressions on the line at an offset."""
    tokens = tokenize_foreign(text)
    index = _begin(tokens, _index(tokens, position))
    stop = _stop(tokens, index)
    if found := suggest_pop(text, index, stop):
        yield found
    while index < stop:
        if _declares(tokens, index):
            index = next((k for k in range(index, stop) if tokens[k].word == "{"), stop) + 1
            continue
        index = _after_target(tokens, index, stop)
        if index >= stop:
            return
        word = tokens[index].word
        value = word == "{" and (tokens[index - 1].word in _VALUES or _is_map(tokens, index))
        if (
            word in _SKIPPED
            and not value
            and not (word == "(" and tokens[index - 1].word not in _HEADS)
        ):
            index += 1
            continue
        made = _statement(text, index) or _expression(text, index, word)
        if made is None:
            index += 1
            continue
        suggestion, index = made
        if suggestion is not None:
            yield suggestion


def _is_map(tokens: list[ForeignToken], index: int) -> bool:
    """Return whether a brace that starts a statement or arm body is followed by a map key."""
    begins = tokens[index].first or tokens[index - 1].word in ("->", "=>", "{")
    words = [token.word for token in tokens[index + 1 : index + 3]]
    return begins and (words[1:] == [":"] or words[:1] in (["..."], ["**"]))


def _declares(tokens: list[ForeignToken], index: int) -> bool:
    """Return whether a declaration such as `on f() {` starts here, rather than an identifier."""
    begins = index == 0 or tokens[index].first or tokens[index - 1].word in ("{", "}")
    following = tokens[index + 1] if index + 1 < len(tokens) else tokens[index]
    named = following.kind == "name" or following.word == "{"
    return begins and named and tokens[index].word in _DECLARATIONS


def _index(tokens: list[ForeignToken], position: int) -> int:
    low, high = 0, len(tokens)
    while low < high:
        middle = (low + high) // 2
        if tokens[middle].end <= position:
            low = middle + 1
        else:
            high = middle
    return low


def _begin(tokens: list[ForeignToken], index: int) -> int:
    """Return the first token of the logical line that contains a token."""
    depth, index = 0, min(index, len(tokens) - 1)
    while index > 0:
        token, before = tokens[index], tokens[index - 1].word
        depth += (token.word in (")", "]")) - (token.word in ("(", "["))
        if token.first and depth <= 0 and token.word not in _GOES_ON and before not in _OPENS:
            return index
        index -= 1
    return max(index, 0)


def _stop(tokens: list[ForeignToken], index: int) -> int:
    """Return the index after the logical line, including its continuation lines."""
    depth, index = 0, index
    while index < len(tokens):
        token = tokens[index]
        depth += (token.word in ("(", "[")) - (token.word in (")", "]"))
        index += 1
        if index == len(tokens) or (
            tokens[index].first
            and depth <= 0
            and tokens[index].word not in _GOES_ON
            and token.word not in _OPENS
        ):
            return index
    return index


def _after_target(tokens: list[ForeignToken], index: int, stop: int) -> int:
    """Return the index after a prefix such as `let x =`, `x: int =`, `total +=` or `for x in`."""
    word, place = tokens[index].word, index
    if word in ("for", "foreach", "each"):
        return next(
            (k + 1 for k in range(index, stop) if tokens[k].word in ("in", "of", "range")),
            index + 1,
        )
    if (
        word in BINDERS
        or word == "let"
        or (word in TYPES and tokens[place + 1 : place + 2] and tokens[place + 1].kind == "name")
    ):
        place += 1
    while place < stop and (
        tokens[place].kind == "name" or tokens[place].word in (":", "<", ">", ",", "?")
    ):
        place += 1
    if place < stop and place > index and tokens[place].word in ("=", ":=", "+=", "-=", "*=", "/="):
        return place + 1
    return index


def _expression(text: str, index: int, word: str) -> tuple[Suggestion | None, int] | None:
    tokens = tokenize_foreign(text)
    heads = index > 0 and (tokens[index - 1].word in _HEADS)
    reader, writer = ForeignParser(text, index, closures=not heads), ForeignTranslator(text)
    try:
        node = reader.expression()
        made = writer.free(node)
    except (
        ForeignParseError,
        Untranslatable,
        RecursionError,
        LookupError,
        ValueError,
        StopIteration,
    ):
        return None
    return _suggestion(text, node, made, writer.reasons), max(reader.place, index + 1)


def _suggestion(
    text: str, node: ForeignNode, made: str, reasons: list[SuggestionReason]
) -> Suggestion | None:
    if not reasons or made == text[node.start : node.end]:
        return None
    parts = _parts(reasons)
    edit = Edit(node.start, node.end, made)
    return Suggestion(parts[0].start, parts[0].end, parts[0].reason, (edit,), parts=parts)


def _parts(reasons: list[SuggestionReason]) -> tuple[SuggestionPart, ...]:
    """Deduplicate reasons into one structural part, plus one per token-level reason outside it."""
    built = [r for r in reasons if not r.small]
    small = [r for r in reasons if r.small and not any(b.start <= r.start < b.end for b in built)]
    inner = [r for r in reasons if r.small and r not in small]
    parts = []
    if built:
        texts = dict.fromkeys(r.text for r in (*sorted(built), *inner))
        first = min(built)
        last = max(r.end for r in built)
        parts.append(SuggestionPart(first.start, last, "; ".join(list(texts)[:3])))
    for text in dict.fromkeys(r.text for r in small):
        first = min(r for r in small if r.text == text)
        parts.append(SuggestionPart(first.start, first.end, text))
    return tuple(sorted(parts))


def _statement(text: str, index: int) -> tuple[Suggestion | None, int] | None:
    """Translate a statement such as `xs.push(1)`, `m["a"] = 1` or `order.total += 5`."""
    tokens = tokenize_foreign(text)
    if (
        index
        and not tokens[index].first
        and tokens[index - 1].word not in ("{", "}", ";", "then", ")", ":", "do", "del", "delete")
    ):
        return None
    reader, writer = ForeignParser(text, index), ForeignTranslator(text)
    try:
        if demanded := _keyword_statement(reader, writer):
            return demanded[0], reader.place
        reader.has("*")  # Rust: `*counts.entry(k).or_insert(0) += 1`
        node = _entry(reader.expression())._replace(start=tokens[index].start)
        made = _increment(reader, writer, node) or _mutation(reader, writer, node)
    except (
        ForeignParseError,
        Untranslatable,
        RecursionError,
        LookupError,
        ValueError,
        StopIteration,
    ):
        return None
    if made is None:
        return None
    return _suggestion(text, node._replace(end=max(reader.last, node.end)), made, writer.reasons), (
        reader.place
    )


def _entry(node: ForeignNode) -> ForeignNode:
    """Convert Rust's `stock.entry(id).or_insert(0)` to the subscript `stock[id]`."""
    held = node.parts[0] if node.kind == "method" else node
    if (
        normalize_name(node.word).startswith("or")
        and normalize_name(held.word) == "entry"
        and len(held.parts) == 2
    ):
        return ForeignNode("at", node.start, node.end, "", held.parts)
    return node


def _increment(reader: ForeignParser, writer: ForeignTranslator, node: ForeignNode) -> str | None:
    """Translate `n++` or `order.count--`."""
    sign = reader.word
    if sign not in ("++", "--") or reader.token.start != reader.last:
        return None
    reader.take()
    writer.note(node, f"counting is written `n {sign[0]}= 1`", (node.end, reader.last))
    if node.kind in ("at", "field"):
        return _assigned(
            writer, node, f"{sign[0]}=", ForeignNode("number", node.end, node.end, "1")
        )
    return f"{writer.free(node)} {sign[0]}= 1"


def _mutation(reader: ForeignParser, writer: ForeignTranslator, node: ForeignNode) -> str | None:
    """Translate `ok or die("why")`, `xs << 4`, `m["a"] = 1` or `xs.push(1)`."""
    sign = reader.word
    if (
        node.kind == "op"
        and node.word in ("||", "or")
        and normalize_name(node.parts[1].word) in _RAISES
    ):
        writer.note(node, 'a handler demands something with `require condition else "why"`')
        return f"require {writer.free(node.parts[0])} else {_error_message(writer, node.parts[1])}"
    if node.kind == "op" and node.word == "<<" and node.parts[0].kind == "name":
        name, item = node.parts
        kind, value = writer.kind(name), writer.free(item)
        if kind == "number":
            return None
        reason = "nothing can change a value: the variable gets the new one"
        writer.note(node, reason, (name.end, node.end))
        return (
            f"{name.word}.append({value})"
            if kind == "slot"
            else (f"{name.word} = push({name.word}, {value})")
        )
    if sign in _COMBINED and node.kind in ("name", "at", "field"):
        reader.take()
        right = reader.expression()
        both = ForeignNode("op", node.start, right.end, _COMBINED[sign], (node, right))
        writer.note(node, "only `+ - * /` stand before `=`: write the name on both sides")
        if node.kind == "name":
            return f"{node.word} = {writer.free(both)}"
        return _assigned(writer, node, "=", both)
    if node.kind in ("at", "field") and sign in _ASSIGNS and not reader.token.first:
        reader.take()
        return _assigned(writer, node, sign, reader.expression())
    if node.kind == "method":
        return _mutating_method(writer, node, reader.word == "}")
    return None


_ASSIGNS = frozenset(["=", "+=", "-=", "*=", "/="])
_COMBINED = {"%=": "%", "??=": "??", "||=": "??", "&&=": "&&", "**=": "**"}
_RAISES = frozenset(
    ["throw", "raise", "panic", "die", "abort", "revert", "fail", "error", "exit", "throws", "bail"]
)
_DEMANDS = frozenset(
    ["require", "assert", "check", "precondition", "assertTrue", "ensure", "invariant"]
)
_FAILS = 'a handler fails with `require condition else "why"`, and undoes what it did'


def _keyword_statement(
    reader: ForeignParser, writer: ForeignTranslator
) -> tuple[Suggestion | None] | None:
    """Translate `raise ValueError("no")`, `require(ok, "no")`, `del m["a"]` or `++n`."""
    token, word = reader.token, normalize_name(reader.word)
    following = reader.ahead()
    if suggestion := _uninitialized_variable(reader):
        return (suggestion,)
    if reader.word in ("++", "--") and following.kind == "name":
        reader.take()
        name = reader.take().word
        reason = f"counting is written `n {token.word[0]}= 1`"
        return (_replacement(token, reader, f"{name} {token.word[0]}= 1", reason),)
    known = (
        token.word in writer.names.functions and following.word == "("
    ) or writer.names.declared(token.word, token.start)
    if token.kind != "name" or known or following.word in (".", "=", "+=", "-="):
        return None
    if (
        token.word in writer.names.functions
        and following.kind in ("text", "number", "name")
        and not following.first
    ):
        reader.take()
        listed = [writer.free(reader.expression())]
        while reader.has(","):
            listed.append(writer.free(reader.expression()))
        reason = f"arguments stand in parentheses: `{token.word}(…)`"
        return (_replacement(token, reader, f"{token.word}({', '.join(listed)})", reason),)
    if word in _RAISES and (following.word == "(" or not following.first):
        called = following.word == "("
        if not called:
            reader.take()
        raised = None if reader.token.first and not called else reader.expression()
        return (
            _replacement(
                token, reader, f"require false else {_error_message(writer, raised)}", _FAILS
            ),
        )
    if word in _DEMANDS and following.word == "(" and following.start == token.end:
        node = reader.expression()
        if node.kind != "call" or not 1 <= len(node.parts) <= 2 or reader.word == "else":
            raise ForeignParseError(word)
        why = _error_message(writer, node.parts[1]) if len(node.parts) > 1 else '"failed"'
        text = f"require {writer.free(node.parts[0])} else {why}"
        reason = 'a handler demands something with `require condition else "why"`'
        return (_replacement(token, reader, text, reason),)
    if (
        token.word in ("del", "delete", "unset")
        and following.kind == "name"
        and not following.first
    ):
        reader.take()
        node = reader.expression()
        if node.kind not in ("at", "field"):
            raise ForeignParseError("del")
        target = node.parts[0]
        key = writer.free(node.parts[1]) if node.kind == "at" else f'"{node.word}"'
        whole = writer.free(target)
        slot = writer.kind(target) == "slot"
        text = f"{whole}.delete({key})" if slot else f"{whole} = {whole} |> without({key})"
        reason = (
            "what is in a slot goes with `delete`"
            if slot
            else "a map without an entry is a new map"
        )
        return (_replacement(token, reader, text, reason),)
    return None


def _uninitialized_variable(reader: ForeignParser) -> Suggestion | None:
    """Add an initializer to `var size string`, `int count;` or `let x`."""
    token, place = reader.token, reader.place
    if token.kind != "name" or reader.ahead().kind != "name" or not token.first:
        return None
    stop = place + 1
    while (
        stop < len(reader.tokens)
        and not reader.tokens[stop].first
        and reader.tokens[stop].word != ";"
    ):
        stop += 1
    row = reader.text[token.start : reader.tokens[stop - 1].end]
    binds = token.word in BINDERS or token.word == "let"
    known = binds or token.word in TYPES or (token.word[:1].isupper() and stop == place + 2)
    if not known or "=" in row or "(" in row:
        return None
    found = parse_declaration(row, go=binds)
    if found is None:
        return None
    kind = re.match(r"\w+", found[1])
    value = _FIRST.get(kind[0] if kind else "", "()")
    reader.place = stop
    reason = "a variable begins with a value: `let x = …`"
    return _replacement(token, reader, f"let {found[0]} = {value}", reason)


_FIRST = {"String": '""', "Int": "0", "Float": "0.0", "Bool": "false", "List": "[]", "Map": "map()"}


def _replacement(token: ForeignToken, reader: ForeignParser, text: str, reason: str) -> Suggestion:
    return Suggestion(token.start, token.end, reason, (Edit(token.start, reader.last, text),))


def _error_message(writer: ForeignTranslator, raised: ForeignNode | None) -> str:
    """Return the message and HTTP status of a foreign exception, for use after `else`."""
    found: list[ForeignNode] = []
    waiting = [raised] if raised is not None else []
    while waiting:
        node = waiting.pop(0)
        found += [node] if node.kind in ("text", "number") else []
        waiting += node.parts if node.kind != "text" else ()
    texts = [n for n in found if n.kind == "text"]
    status = next((n.word for n in found if n.kind == "number" and 400 <= int(n.word) < 600), "")
    text = writer.free(texts[0]) if texts else ""
    if not text and raised is not None and raised.kind in ("name", "call", "skipped"):
        name = (raised.parts[0] if raised.kind == "skipped" else raised).word
        text = f'"{name}"' if name.isidentifier() and name not in ("Exception", "Error") else ""
    return f"{status} {text or chr(34) * 2}".strip() if status else text or '"failed"'


def _assigned(writer: ForeignTranslator, place: ForeignNode, sign: str, value: ForeignNode) -> str:
    """Translate `m["a"] = 1`, at any depth, to `m = m |> with("a", 1)`."""
    target = place.parts[0]
    key = writer.free(place.parts[1]) if place.kind == "at" else f'"{place.word}"'
    text = writer.free(value)
    kind = writer.kind(target)
    if target.kind == "name" and target.word in ("self", "this"):
        raise Untranslatable("self")
    if sign != "=":
        whole = writer.at(target, ATOM)
        now = f"{whole}.get({key})" if place.kind == "at" else f"{whole}.{place.word}"
        now = f"({now} ?? 0)" if kind == "slot" else now
        text = f"{now} {sign[0]} {writer.at(value, ATOM)}"
    span = (target.end, place.end)
    if kind == "slot":
        writer.note(place, "a slot is written with `set`", span)
        return f"{writer.free(target)}.set({key}, {text})"
    if kind == "list" or (kind != "map" and place.kind == "at" and place.parts[1].kind == "number"):
        writer.note(place, "a list with another item is a new list", span)
        whole = writer.free(target)
        step = f"p => if p.index == {key} {{ {text} }} else {{ p.value }}"
        return f"{whole} = enumerate({whole}) |> map({step})"
    writer.note(place, "a map with another value is a new map", span)
    whole = writer.free(target)
    new = f"{whole} |> with({key}, {text})"
    if target.kind == "name":
        return f"{whole} = {new}"
    return _nested_update(writer, target, new)


def _nested_update(writer: ForeignTranslator, place: ForeignNode, text: str) -> str:
    """Return the statement that stores `text` at a path in nested maps or in a slot."""
    if place.kind == "method" and place.word == "get" and len(place.parts) == 2:
        place = place._replace(kind="at")
    if place.kind not in ("at", "field"):
        raise Untranslatable(place.kind)
    target = place.parts[0]
    key = writer.free(place.parts[1]) if place.kind == "at" else f'"{place.word}"'
    whole = writer.free(target)
    if writer.kind(target) == "slot":
        return f"{whole}.set({key}, {text})"
    new = f"{whole} |> with({key}, {text})"
    return f"{whole} = {new}" if target.kind == "name" else _nested_update(writer, target, new)


_ADDS = frozenset(
    ["push", "append", "add", "pushback", "addall", "extend", "put", "insert", "clear"]
)
_HOLDS = frozenset(["get", "setdefault", "getordefault", "computeifabsent", "fetch", "entry"])


def _nested_append(writer: ForeignTranslator, node: ForeignNode) -> str:
    """Translate `groups["a"].append(1)` or `order.lines.push(line)`."""
    place, item = node.parts
    if normalize_name(node.word) not in ("push", "append", "add", "pushback"):
        raise Untranslatable(node.word)
    if place.kind == "method":
        if normalize_name(place.word) not in _HOLDS or len(place.parts) < 2:
            raise Untranslatable(place.word)
        place = place._replace(kind="at", parts=place.parts[:2])
    holder = place.parts[0]
    root = holder
    while root.kind in ("at", "field", "method"):
        root = root.parts[0]
    if root.kind != "name" or root.word in ("self", "this", "console"):
        raise Untranslatable("a place")
    if writer.kind(root) != "slot" and writer.names.declared(root.word, node.start) is None:
        raise Untranslatable("a place")
    writer.note(node, "a map with another value is a new map", (node.parts[0].end, node.end))
    now = f"{writer.at(holder, ATOM)}.{place.word}"
    if place.kind == "at":
        now = f"{writer.at(holder, ATOM)}.get({writer.free(place.parts[1])})"
    return _nested_update(writer, place, f"push({now} ?? [], {writer.free(item)})")


def _mutating_method(writer: ForeignTranslator, node: ForeignNode, last: bool) -> str | None:
    """Translate `xs.push(1)` to `xs = push(xs, 1)`.

    A call that is `last` in its block may be meant as its value, so only methods in `_ADDS` are
    translated there.
    """
    target = node.parts[0]
    if last and normalize_name(node.word) not in _ADDS:
        return None
    if (
        target.kind in ("at", "method", "field")
        and normalize_name(node.word) in _ADDS
        and len(node.parts) == 2
    ):
        return _nested_append(writer, node)
    if target.kind != "name":
        return None
    if writer.kind(target) == "slot":
        if normalize_name(node.word) not in ("clear", "removeall", "truncate") or writer.listed(
            target
        ):
            return None
        writer.note(node, "a slot is emptied key by key", (target.end, node.end))
        return f"for key in {target.word}.keys {{ {target.word}.delete(key) }}"
    if writer.names.declared(target.word, node.start) is None:
        return None
    if normalize_name(node.word) in ("foreach", "each", "eachwithindex"):
        return None
    if normalize_name(node.word) == "sort" and len(node.parts) > 1:
        return f"{target.word} = {writer.free(node)}"
    tables = {"list": (CHANGES,), "map": (MAP_CHANGES,)}.get(
        writer.kind(target), (CHANGES, MAP_CHANGES)
    )
    if writer.kind(target) == "" and normalize_name(node.word) in ("remove", "delete", "insert"):
        tables = tables[::-1]
    found = writer.by_table(tables, normalize_name(node.word), node.parts)
    if found is None:
        return None
    writer.note(
        node, "nothing can change a value: the variable gets the new one", (target.end, node.end)
    )
    return found[0]
