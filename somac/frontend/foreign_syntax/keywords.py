"""Keywords and operators of Python, JavaScript, SQL and others, with their Soma equivalents.

These tables are consulted only after a syntax error or for an unresolved name, so programs remain
free to use the words as identifiers.
"""

from __future__ import annotations

from typing import NamedTuple


class WordReplacement(NamedTuple):
    """The Soma replacement for a foreign word, with an explanation."""

    instead: str
    reason: str


_AND = "logical and is written `&&`"
_OR = "logical or is written `||`"
_NOTHING = "nothing is written `()`"
_CELL = "what belongs together is a `cell`"
_ELSE_IF = "a further condition is `else if`"
_EQUAL = "values are compared with `==` and `!=`"
_MATCH = "cases are told apart by `match v { pattern -> value }`"

WORDS: dict[str, WordReplacement] = {
    "and": WordReplacement("&&", _AND),
    "AND": WordReplacement("&&", _AND),
    "or": WordReplacement("||", _OR),
    "OR": WordReplacement("||", _OR),
    **dict.fromkeys(
        ("None", "null", "nil", "undefined", "NULL", "Null", "Nil"), WordReplacement("()", _NOTHING)
    ),
    **dict.fromkeys(
        ("True", "TRUE"), WordReplacement("true", "truth values are `true` and `false`")
    ),
    **dict.fromkeys(
        ("False", "FALSE"), WordReplacement("false", "truth values are `true` and `false`")
    ),
    **dict.fromkeys(("elif", "elsif", "elseif"), WordReplacement("else if", _ELSE_IF)),
    **dict.fromkeys(("===", "is", "eq", "equals"), WordReplacement("==", _EQUAL)),
    **dict.fromkeys(("!==", "<>", "ne"), WordReplacement("!=", _EQUAL)),
    **dict.fromkeys(("switch", "case", "when"), WordReplacement("match", _MATCH)),
}

BINDERS = frozenset(
    ["const", "var", "val", "final", "auto", "mut", "my", "local", "dim", "Dim", "DECLARE"]
)
"""Keywords that declare a variable."""

FUNCTIONS = frozenset(["def", "func", "fn", "fun", "function", "sub", "proc", "method", "handler"])
CELLS = frozenset(
    ["class", "object", "module", "service", "actor", "namespace", "contract", "impl"]
)
RECORDS = frozenset(["struct", "interface", "record", "dataclass", "schema", "model"])
ADORNMENTS = frozenset(
    [
        "public",
        "private",
        "protected",
        "static",
        "async",
        "export",
        "abstract",
        "override",
        "pub",
        "default",
    ]
)
"""Declaration modifiers that have no meaning in Soma."""

BEFORE = ADORNMENTS | frozenset(
    [
        "suspend",
        "inline",
        "open",
        "virtual",
        "sealed",
        "internal",
        "partial",
        "final",
        "data",
        "extern",
        "unsafe",
        "const",
        "external",
        "payable",
        "readonly",
        "inner",
        "abstract",
    ]
)
"""All declaration modifiers, including those that may also be identifiers."""

SECTIONS = frozenset(
    [
        "on",
        "memory",
        "state",
        "face",
        "scale",
        "every",
        "after",
        "rules",
        "interior",
        "runtime",
        "cost",
        "variants",
        "invariant",
        "signal",
        "promise",
        "given",
        "tool",
        "await",
        "rule",
        "cell",
        "use",
        "protocol",
        "initial",
    ]
)
"""Soma keywords that start an item, a section or an entry of one."""

PRINTERS = frozenset(["print", "echo", "puts", "println", "printf", "log"])
TYPES = {
    **dict.fromkeys(("int", "integer", "long", "number", "i32", "i64", "uint", "Integer"), "Int"),
    **dict.fromkeys(("str", "string", "text", "varchar", "char", "VARCHAR", "TEXT"), "String"),
    **dict.fromkeys(("float", "double", "decimal", "real", "f64", "Double", "Number"), "Float"),
    **dict.fromkeys(("bool", "boolean", "Boolean"), "Bool"),
    **dict.fromkeys(("list", "array", "Array", "vec", "Vec", "tuple", "set"), "List"),
    **dict.fromkeys(("dict", "object", "hash", "Dict", "Object", "HashMap"), "Map"),
    **dict.fromkeys(("any", "var", "void", "Object"), "Any"),
}
"""The Soma type for each foreign type name."""

CALLS: dict[str, str] = {
    **dict.fromkeys(("str", "String", "toString", "string", "repr"), "to_string"),
    **dict.fromkeys(("int", "parseInt", "Int", "Integer"), "to_int"),
    **dict.fromkeys(("float", "parseFloat", "Number", "Float"), "to_float"),
    **dict.fromkeys(("println", "puts", "echo", "printf", "write"), "print"),
    **dict.fromkeys(("length", "size"), "len"),
    **dict.fromkeys(("sorted", "order"), "sort"),
    **dict.fromkeys(("typeof", "type"), "type_of"),
    **dict.fromkeys(("upper", "toUpperCase", "UPPER", "upcase"), "uppercase"),
    **dict.fromkeys(("lower", "toLowerCase", "LOWER", "downcase"), "lowercase"),
    **dict.fromkeys(("append", "add"), "push"),
    **dict.fromkeys(("includes", "include", "in_array"), "contains"),
    **dict.fromkeys(("indexOf", "index"), "index_of"),
    **dict.fromkeys(("startsWith", "startswith"), "starts_with"),
    **dict.fromkeys(("endsWith", "endswith"), "ends_with"),
    **dict.fromkeys(("substr",), "substring"),
    **dict.fromkeys(("replaceAll", "gsub"), "replace"),
    **dict.fromkeys(("strip", "lstrip", "rstrip"), "trim"),
    **dict.fromkeys(("stringify", "dumps", "json_encode"), "to_json"),
    **dict.fromkeys(("loads", "json_decode"), "from_json"),
    **dict.fromkeys(("fetch", "urlopen", "curl"), "http_get"),
    **dict.fromkeys(("uuid4", "randomUUID"), "uuid"),
    **dict.fromkeys(("reversed",), "reverse"),
    **dict.fromkeys(("unique", "uniq"), "distinct"),
    **dict.fromkeys(("forEach", "collect"), "map"),
    **dict.fromkeys(("some",), "any"),
    **dict.fromkeys(("every",), "all"),
    **dict.fromkeys(("fold", "inject"), "reduce"),
    **dict.fromkeys(("getenv",), "env"),
    **dict.fromkeys(("datetime", "time", "Date"), "now"),
}
"""The Soma builtin for each foreign function name."""
