"""Translates the types and variable declarations of other languages."""

from __future__ import annotations

import re

from .keywords import TYPES

_LISTS = frozenset(
    [
        "list",
        "vec",
        "array",
        "sequence",
        "iterable",
        "set",
        "frozenset",
        "hashset",
        "treeset",
        "arraylist",
        "linkedlist",
        "ilist",
        "collection",
        "ienumerable",
        "deque",
        "queue",
        "mutablelist",
        "seq",
        "iterator",
        "slice",
        "tuple",
        "readonlyarray",
        "linkedhashset",
        "btreeset",
    ]
)
_MAPS = frozenset(
    [
        "map",
        "dict",
        "dictionary",
        "hashmap",
        "treemap",
        "record",
        "mapping",
        "btreemap",
        "defaultdict",
        "ordereddict",
        "concurrenthashmap",
        "idictionary",
        "mutablemap",
        "hash",
        "linkedhashmap",
        "object",
        "counter",
    ]
)
_OPTIONS = frozenset(["optional", "option", "maybe", "nullable"])
_SAME = frozenset(
    [
        "task",
        "promise",
        "future",
        "arc",
        "rc",
        "box",
        "mutex",
        "rwlock",
        "refcell",
        "result",
        "readonly",
        "final",
        "annotated",
        "mapped",
        "valuetask",
        "observable",
        "state",
    ]
)
_PLAIN = {
    **dict.fromkeys(
        [
            "str",
            "string",
            "text",
            "char",
            "varchar",
            "address",
            "uuid",
            "bytes32",
            "guid",
            "symbol",
            "atom",
            "uri",
            "url",
            "email",
            "nvarchar",
        ],
        "String",
    ),
    **dict.fromkeys(
        [
            "int",
            "integer",
            "long",
            "short",
            "byte",
            "number",
            "bigint",
            "biginteger",
            "usize",
            "isize",
            "nat",
            "natural",
            "serial",
            "datetime",
            "date",
            "timestamp",
            "time",
            "instant",
            "localdatetime",
            "duration",
            "smallint",
        ],
        "Int",
    ),
    **dict.fromkeys(
        ["float", "double", "decimal", "real", "numeric", "bigdecimal", "money"], "Float"
    ),
    **dict.fromkeys(["bool", "boolean"], "Bool"),
    **dict.fromkeys(["bytes", "bytearray", "blob", "buffer", "bytea"], "Bytes"),
    **dict.fromkeys(
        [
            "any",
            "unknown",
            "dynamic",
            "interface",
            "void",
            "unit",
            "none",
            "null",
            "json",
            "jsonb",
            "value",
        ],
        "Any",
    ),
}
_NUMBERED = re.compile(r"(?:(u?int|i|u)(?:8|16|32|64|128|256)|(f|float)(?:32|64))")


def translate_type(text: str) -> str:
    """Translate a foreign type to Soma: `dict[str, int]` becomes `Map<String, Int>`."""
    text = re.sub(r"^(?:&|\*|mut\b|const\b|'\w+|\s)+", "", text.strip()).rstrip("; ")
    if not text:
        return "Any"
    if found := re.fullmatch(r"(.*?)\s*(?:\|\s*(?:None|null|undefined|nil)|\?)", text, re.DOTALL):
        return f"{translate_type(found[1]).rstrip('?')}?"
    if found := re.fullmatch(r"(?:None|null|undefined)\s*\|\s*(.*)", text, re.DOTALL):
        return f"{translate_type(found[1]).rstrip('?')}?"
    if "|" in _without_type_arguments(text):
        return "Any"
    if text.endswith("[]"):
        return f"List<{translate_type(text[:-2])}>"
    if found := re.fullmatch(r"map\[(\w+)\](.*)", text):  # Go
        return f"Map<String, {translate_type(found[2])}>"
    if text.startswith("[]"):
        return f"List<{translate_type(text[2:])}>"
    if found := re.fullmatch(r"mapping\s*\((.*?)=>(.*)\)", text, re.DOTALL):  # Solidity
        return f"Map<String, {translate_type(found[2])}>"
    if found := re.fullmatch(
        r"\{\s*\[[^\]]*\]\s*:\s*(.*?)\s*;?\s*\}", text, re.DOTALL
    ):  # TypeScript
        return f"Map<String, {translate_type(found[1])}>"
    if text.startswith("["):  # Swift
        key, colon, value = text[1:-1].partition(":")
        return f"Map<String, {translate_type(value)}>" if colon else f"List<{translate_type(key)}>"
    if text.startswith("("):
        return "List"
    found = re.fullmatch(r"([\w.:]+)\s*(?:[<\[(](.*)[>\])])?", text, re.DOTALL)
    if found is None:
        return "Any"
    return _generic_type(re.split(r"\.|::", found[1])[-1], found[2])


def _generic_type(name: str, inner: str | None) -> str:
    """Translate a named type with the type arguments `inner`."""
    word = name.lower()
    parts = _parts(inner or "")
    if word in _OPTIONS:
        return f"{translate_type(parts[0]).rstrip('?')}?" if parts else "Any"
    if word in _SAME and parts:
        return translate_type(parts[0])
    if word in _LISTS:
        return f"List<{translate_type(parts[0])}>" if parts else "List"
    if word in _MAPS:
        return f"Map<String, {translate_type(parts[-1])}>" if parts else "Map"
    if number := _NUMBERED.fullmatch(word):
        return "Float" if number[2] else "Int"
    if word in _PLAIN:
        return _PLAIN[word]
    return TYPES.get(name, name)


def _without_type_arguments(text: str) -> str:
    """Remove all bracketed parts from a type."""
    while re.search(r"[<\[({][^<>\[\](){}]*[>\])}]", text):
        text = re.sub(r"[<\[({][^<>\[\](){}]*[>\])}]", "", text)
    return text


def _parts(text: str) -> list[str]:
    """Split a text at its top-level commas."""
    found, depth, start = [], 0, 0
    for place, sign in enumerate(text):
        depth += (sign in "<[({") - (sign in ">])}")
        if sign == "," and depth == 0:
            found.append(text[start:place])
            start = place + 1
    return [part for part in (*found, text[start:]) if part.strip()]


def type_of_literal(text: str) -> str:
    """Guess the type of an initializer: `{}` is a Map and `0` is an Int."""
    text = text.strip().rstrip(";").strip()
    if re.match(
        r"new\s+\w*(?:Map|Dict)|\{|map\(|dict|HashMap|Map\b|%\{|make\(map|BTreeMap|Hash", text
    ):
        return "Map<String, Any>"
    if re.match(r"new\s+\w*(?:List|Set|Array)|\[|list|vec!|Vec|set\(|List\b|deque|Array", text):
        return "List<Any>"
    if re.match(r"[fr]?[\"'`]", text):
        return "String"
    if re.fullmatch(r"-?[0-9_]+[lLnu]?", text):
        return "Int"
    if re.match(r"-?[0-9_]*\.[0-9]", text):
        return "Float"
    return "Bool" if text.lower() in ("true", "false") else "Any"


def parts_of(text: str) -> list[str]:
    """Split a list of parameters or fields at its top-level commas."""
    return _parts(text)


_ASIDE = re.compile(
    r"^(?:(?:@\w+(?:\([^()]*\))?|public|private|protected|internal|static|final|readonly|const|let|var|val|mut|"
    r"pub(?:\(\w+\))?|override|lateinit|volatile|transient|export|params|ref|out|in|memory|calldata|storage|indexed|this|required|immutable)\s+)+"
)
_NAMED = re.compile(r"^(?:\*{0,2}|\.{3}|&?)(\w+)\s*(\?)?\s*:\s*(.+)$", re.DOTALL)
_TYPED = re.compile(
    r"^((?:[\w.]+(?:<.*>|\[.*\]|\(.*\))?(?:\[\]|\?)?))\s+(?:(?:public|private|internal|constant|memory|calldata)\s+)*(\w+)$",
    re.DOTALL,
)
_GO = re.compile(r"^(\w+)\s+(.+)$", re.DOTALL)


def parse_declaration(text: str, *, go: bool = False) -> tuple[str, str, str] | None:
    """Parse `int count = 0`, `count: int = 0` or `count int` into name, Soma type and value."""
    text = _ASIDE.sub("", text.strip().rstrip(";,").strip())
    text = re.sub(r"\s*`[^`]*`\s*\Z|\s*\{\s*get;.*?\}", "", text)  # Go tags and C# accessors
    target, _, value = _split_initializer(text)
    target = target.strip().rstrip(":").strip()
    if found := _NAMED.match(target):
        kind = translate_type(found[3])
        return found[1], kind.rstrip("?") + "?" * bool(found[2] or kind.endswith("?")), value
    if re.fullmatch(r"[*&]{0,2}\w+", target):
        return target.lstrip("*&"), type_of_literal(value) if value else "Any", value
    if not go and (found := _TYPED.match(target)):
        first = translate_type(found[1])
        if first[:1].isupper() and (
            found[1][:1].isupper() or first != found[1] or found[1].startswith("mapping")
        ):
            return found[2], first, value
    if found := _GO.match(target):
        return found[1], translate_type(found[2]), value
    return None


def _split_initializer(text: str) -> tuple[str, str, str]:
    """Partition a declaration at its top-level `=`."""
    depth = 0
    for place, sign in enumerate(text):
        depth += (sign in "<[({") - (
            sign in ">])}" and text[place - 1 : place + 1] not in ("=>", "->")
        )
        if sign == "=" and depth <= 0 and text[place : place + 2] != "=>":
            return text[:place], "=", text[place + 1 :].strip()
    return text, "", ""
