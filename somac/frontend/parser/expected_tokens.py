"""Maps the grammar rule that failed last to the "expected …" part of a syntax error."""

STATEMENT = "statement (let, return, if, match, emit, require, or expression)"
SECTION = "face, memory, interior, on, rule, state, every, or scale"
FACE_ITEM = "promise, signal, or await"
SCALE_KEY = "replicas, shard, consistency, tolerance, cpu, memory, or disk"

# What could appear instead of each closing brace. At the end of the file, the brace itself is
# reported as missing.
_CLOSERS = {
    "CELL_END": ("E013", SECTION),
    "section": ("E013", SECTION),
    "BLOCK_END": ("E011", STATEMENT),
    "FACE_END": ("E013", FACE_ITEM),
    "MEMORY_END": ("E010", "identifier"),
    "MACHINE_END": ("E010", "name"),
    "TRANSITION_END": ("E010", "'guard', 'effect', or '}'"),
    "SCALE_END": ("E010", SCALE_KEY),
    "VARIANTS_END": ("E010", "PascalCase variant name"),
    "MATCH_END": ("E010", "literal"),
}

_EXPRESSION = dict.fromkeys(
    [
        "expr",
        "hole",
        "comparison",
        "sum",
        "operand",
        "postfix",
        "negative",
        "prefixed",
        "prefix_op",
        "primary",
        "lambda",
        "lambda_param",
        "lambda_params",
        "map_literal",
        "call_or_name",
        "upper_form",
        "type_value",
        "record",
        "qualified_record",
        "lone_record",
        "variant",
        "list",
        "unit",
        "paren",
        "match",
        "if_expr",
        "for_rows",
        "try",
        "expr_stmt",
        "argument",
        "constraint",
        "not_constraint",
        "number",
        "amount",
        "boolean",
        "call",
        "variable",
    ],
    ("E012", "expression"),
)
_STATEMENT = dict.fromkeys(
    [
        "stmt",
        "keyword_stmt",
        "plain_stmt",
        "STMT_WORD",
        "assign",
        "MINUS_ON_NEW_LINE",
        "test_assertion",
        "test_setting",
        "helper_assertion",
    ],
    ("E011", STATEMENT),
)
_NAMES = {
    "name": ("E010", "identifier"),
    "field_name": ("E010", "identifier"),
    "lower": ("E010", "identifier"),
    "plain_lower": ("E010", "identifier"),
    "param": ("E010", "identifier"),
    "params": ("E010", "identifier"),
    "field": ("E010", "identifier"),
    "qualified_slot": ("E010", "identifier"),
    "row_range": ("E010", "identifier"),
    "row_names": ("E010", "identifier"),
    "binder": ("E010", "identifier"),
    "field_binder": ("E010", "identifier"),
    "rest_pattern": ("E010", "identifier"),
    "slot": ("E010", "identifier"),
    "page_option": ("E010", "identifier"),
    "option_field": ("E010", "identifier"),
    "field_pattern": ("E010", "identifier"),
    "record_field": ("E010", "identifier"),
    "string_field": ("E010", "identifier"),
    "shorthand": ("E010", "identifier"),
    "spread": ("E010", "identifier"),
    "cell_name": ("E010", "identifier"),
    "any_name": ("E010", "name"),
    "use_path": ("E010", "name"),
    "type": ("E010", "type name"),
    "type_argument": ("E010", "type name"),
    "type_constraint": ("E010", "constraint, such as max_length(80)"),
    "upper": ("E010", "type name"),
    "variant_decl": ("E010", "PascalCase variant name"),
}
_OTHERS = {
    "END": ("E010", "'cell'"),
    "item": ("E010", "'cell'"),
    "literal": ("E010", "literal"),
    "named_default": ("E010", "literal"),
    "property_value": ("E010", "literal"),
    "size": ("E010", "literal"),
    "pattern": ("E010", "literal"),
    "arm": ("E010", "literal"),
    "string": ("E010", "string literal"),
    "integer": ("E010", "integer"),
    "bound": ("E010", "integer"),
    "level": ("E010", "strong, causal, or eventual"),
    "scale_entry": ("E010", SCALE_KEY),
    "interval": ("E010", "interval (e.g., 30s, 5min, 1h)"),
    "delay": ("E010", "delay (e.g., 5s, 1min, 500ms)"),
    "face_item": ("E013", FACE_ITEM),
    "assign_op": ("E010", "'='"),
    "option_value": ("E010", "literal"),
    "else": ("E010", "'else'"),
    "test_block": ("E010", "'{'"),
    "helper_block": ("E010", "'{'"),
    "page_block": ("E010", "'{'"),
    "columns": ("E010", "'{'"),
    "page_rows": ("E010", "'for'"),
    "block": ("E010", "'{'"),
    "arguments": ("E010", "'('"),
    "annotations": ("E010", "'{'"),
}
_TOKENS = {
    "LPAREN": "(",
    "RPAREN": ")",
    "LBRACE": "{",
    "BRACE_HERE": "{",
    "RBRACE": "}",
    "LBRACKET": "[",
    "RBRACKET": "]",
    "COMMA": ",",
    "COLON": ":",
    "DOT": ".",
    "RANGE": "..",
    "SPREAD": "...",
    "TOUCHING_BRACKET": "[",
    "ARROW": "->",
    "FAT_ARROW": "=>",
    "ASSIGN": "=",
    "OR": "||",
    "PLUS": "+",
    "MINUS": "-",
    "LESS": "<",
    "GREATER": ">",
}
_TABLE = _EXPRESSION | _STATEMENT | _NAMES | _OTHERS


def expectation(rule: str, at_end: bool) -> tuple[str, str]:
    """Return the diagnostic code and the X of "expected X, found …" for a failed rule."""
    if rule in _CLOSERS:
        return ("E015", "'}'") if at_end else _CLOSERS[rule]
    if rule == "RBRACE" and at_end:
        return "E015", "'}'"
    if rule in _TABLE:
        return _TABLE[rule]
    return "E010", f"'{_TOKENS.get(rule, rule.lower())}'"
