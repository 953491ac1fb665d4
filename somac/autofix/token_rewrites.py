"""Rewrites tokens of other languages that have an exact equivalent in Soma (design/tooling.md).

Candidates are found in the text and applied together. Each is then checked in the resulting syntax
tree, because a token's meaning depends on its context: `name or "n/a"` is not a Bool, `not a == b`
is not `!a == b`, and `()` after a name is a call.
"""

import re
from collections.abc import Iterator, Sequence

from ..check.context import CheckContext
from ..check.names.name_errors import undefined_names
from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.catalogue.operators import COMPARISONS
from ..frontend.program import Program
from ..frontend.source import Source
from ..frontend.syntax.foreign_syntax import code_only, respelled_number
from ..frontend.syntax.negation import negates_all
from ..frontend.text_edits import Edit, apply_edits
from ..load import load_text
from ..manifest import Manifest
from ..typecheck.model import MAPS
from .fixes import Fix

_REPLACEMENTS = {
    r"\b(?:None|null|NULL|nil|undefined)\b": "()",
    r"\b(?:True|TRUE)\b": "true",
    r"\b(?:False|FALSE)\b": "false",
    r"\b(?:and|AND)\b": "&&",
    r"\b(?:or|OR)\b": "||",
    r"\bis +not(?= +None\b)|!==|<>|≠": "!=",
    r"\bis(?= +None\b)|===": "==",
    r"\bnot\b *": "!",
    r"\b(?:elif|elsif|elseif)\b": "else if",
    r"\b(?:def|fn|fun|func|function)(?= +\w+\()": "on",
    r"\b(?:var|val|const)(?= +\w+ *=)|\blet +mut(?= +\w)": "let",
    r"(?<!\S)#(?= |\n)": "//",
    # Without its semicolon, a statement would continue into a following `(` or `-`.
    r"""(?<=[\w)\]}"'])(?<!\breturn);(?=(?>\s|//|#)*+[\w}"'])""": "",
    # Prefixed and adjacent literals, such as b'x' and 'it''s', mean something else.
    r"""(?<![\w'"])'_*'(?!\s*['"])""": '"',
    "[–−]": "-",
    "→": "->",
    "⇒": "=>",
    "≤": "<=",
    "≥": ">=",
}
_TOKENS = "|".join(f"({pattern})" for pattern in _REPLACEMENTS)
_NUMBER = r"(?<!\w)[0-9]\w*(?:\.[0-9]\w*)?"
_RAW_STRING = r"""(?<![\w.])r"_+"(?!\s*['"])"""
_USED_AS_NAME = r"\b(?:let|for|on|const|var|val|def) +{0}\b|\b{0} *(?:=(?!=)|:)"
_LOGICAL = ("&&", "||")
_ROUNDS = 10  # each round parses the file again, after dropping the unsafe candidates


def token_fixes(text: str, path: str) -> list[Fix]:
    """Return the safe token rewrites, or none if the source would still have a syntax error."""

    def load(edits: Sequence[Edit]) -> Program | None:
        return load_text(apply_edits(text, edits), path).program

    candidates = sorted((*_candidates(text), *_literals(text)), key=lambda edit: edit.start)
    syntax: list[Edit] = []
    if not candidates:
        return []
    if (program := load(())) is None:
        syntax = _syntax_candidates(text, candidates)
        if (program := load(syntax)) is None:
            return []
    # A word that the program defines, such as a variant `None`, is not foreign.
    undefined = {
        span.start
        for span in undefined_names(CheckContext(program, Manifest()))
        if span.source is program.source
    }
    applied = set(syntax)
    edits = [
        edit
        for edit, at in _new_offsets(candidates, applied)
        if edit in applied or not undefined.isdisjoint(range(at, at + edit.end - edit.start))
    ]
    for _ in range(_ROUNDS):
        if not edits or (program := load(edits)) is None:
            break
        tree = _RewrittenProgram(program)
        safe = [e for e, at in _new_offsets(edits, set(edits)) if tree.is_safe(e.text, at)]
        if safe == edits:
            source = Source(path, text)
            return [_fix(source, edit) for edit in edits]
        edits = safe
    return []


def _candidates(text: str) -> Iterator[Edit]:
    replacements = list(_REPLACEMENTS.values())
    for found in re.finditer(_TOKENS, code_only(text)):
        assert found.lastindex is not None
        (start, end), replacement = found.span(), replacements[found.lastindex - 1]
        if replacement == '"':
            contents = text[start + 1 : end - 1]
            if not re.search(r'["{}\\]', contents):  # these are special in a Soma string
                yield Edit(start, end, f'"{contents}"')
        elif text[start - 1 : start] != ".":
            yield Edit(start, end, replacement)


def _literals(text: str) -> Iterator[Edit]:
    """Yield the rewrites of literals such as `1_000`, `30sec` and `r"a+"`."""
    code = code_only(text)
    for number in re.finditer(_NUMBER, code):
        spelling = respelled_number(number[0])
        is_ambiguous = number[0].endswith("m")  # `ttl(6m)` may mean months
        if spelling and spelling != number[0] and not is_ambiguous:
            yield Edit(*number.span(), spelling)
    for raw in re.finditer(_RAW_STRING, code):
        contents = text[raw.start() + 2 : raw.end() - 1]
        if not re.search(r'["{}]', contents):  # these are special in a raw string too
            yield Edit(*raw.span(), f'"""{contents}"""')


def _syntax_candidates(text: str, candidates: Sequence[Edit]) -> list[Edit]:
    """Return the candidates that can cause a syntax error, except words that are used as names."""
    words = {text[edit.start : edit.end].strip() for edit in candidates}
    code = code_only(text)
    names = {w for w in words if w.isalpha() and re.search(_USED_AS_NAME.format(w), code)}
    return [
        edit
        for edit in candidates
        if edit.text not in ("()", "true", "false")
        and text[edit.start : edit.end].strip() not in (*names, "const")
    ]


def _new_offsets(edits: Sequence[Edit], applied: set[Edit]) -> Iterator[tuple[Edit, int]]:
    """Yield each edit with its offset in the text after the `applied` ones."""
    shift = 0
    for edit in edits:
        yield edit, edit.start + shift
        if edit in applied:
            shift += len(edit.text) - (edit.end - edit.start)


def _fix(source: Source, edit: Edit) -> Fix:
    old = source.text[edit.start : edit.end].strip()
    message = f"replaced `{old}` with `{edit.text}`" if edit.text else f"removed `{old}`"
    return Fix("habit", message, source.position(edit.start)[0], (edit,))


def _is_piped(node: n.Node, parent: n.Node) -> bool:
    """Return whether `node` is written on one side of a `|>`."""
    if isinstance(parent, n.Call):
        return parent.piped and parent.args[0] is node
    return isinstance(parent, n.Pipe)


class _RewrittenProgram:
    """Decides whether a replaced token means what the original did."""

    def __init__(self, program: Program) -> None:
        self.types = CheckContext(program, Manifest()).types
        self.code = code_only(program.source.text)
        cells = (cell for cell in program.all_cells if cell.span.source is program.source)
        self.nodes = [*walk(cell) for cell in cells]
        self.parents = {id(child): node for node in self.nodes for child in children(node)}
        self.by_token: dict[int, n.Node] = {}
        for node in self.nodes:
            if isinstance(node, n.Binary):
                self.by_token[self.code.find(node.op, node.left.span.end)] = node
            elif isinstance(node, n.Unit | n.Unary | n.Not):
                self.by_token[node.span.start] = node

    def is_safe(self, token: str, offset: int) -> bool:
        """Return whether the replacement `token` at `offset` preserves the meaning."""
        node = self.by_token.get(offset)
        if token == "()":
            return isinstance(node, n.Unit)
        if token == "!":
            return isinstance(node, n.Unary | n.Not) and self._is_same_negation(node)
        if token in _LOGICAL:
            return isinstance(node, n.Binary) and self._is_same_logic(node)
        if not token:  # `[0; n]` is not a List of two items
            around = [one for one in self.nodes if one.site.start < offset < one.site.end]
            return not around or not isinstance(around[-1], n.ListLit | n.Call | n.Binary)
        return True

    def _is_same_negation(self, node: n.Unary | n.Not) -> bool:
        parent = self.parents[id(node)]
        if _is_piped(node, parent) or (isinstance(node, n.Not) and negates_all(node)):
            return False
        if isinstance(parent, n.Binary) and parent.op not in _LOGICAL:
            return False
        return self._kind(node.operand) == "Bool"

    def _is_same_logic(self, node: n.Binary) -> bool:
        outer: n.Node = node
        while isinstance(parent := self.parents[id(outer)], n.Binary) and parent.op in _LOGICAL:
            outer = parent
        if _is_piped(outer, parent) or (isinstance(parent, n.Not) and negates_all(parent)):
            return False  # these bind more loosely than `&&` and `||`
        kinds = {self._kind(node.left), self._kind(node.right)}
        is_condition = isinstance(parent, n.If | n.While)
        return kinds == {"Bool"} or (is_condition and kinds.isdisjoint(MAPS))

    def _kind(self, node: n.Node) -> str:
        if isinstance(node, n.Binary) and node.op in (*COMPARISONS, *_LOGICAL):
            return "Bool"
        found = self.types.of(node)
        return "Any" if found.kind == "Bool" and found.absence else found.kind
