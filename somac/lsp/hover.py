"""Hover information, in Markdown, for the word under the cursor."""

import re
from collections.abc import Sequence

from ..check.storage.query_costs import cost_of_call
from ..frontend import nodes as n
from ..frontend.catalogue.annotations import Target, annotations_of
from ..frontend.program import Program, handlers_of, sections
from ..frontend.syntax.comments import comment_above
from ..reference.entries import entries
from ..reference.manual import with_commands
from ..resolve import resolve
from ..resolve.code.bodies import handler_body
from ..resolve.code.effects import describe_effects
from ..resolve.code.scopes import Scopes
from ..typecheck import infer
from ..verify.model_checker.results.report import VerifyReport
from ..workflows.sequential import without_generated_code
from .annotation_context import annotations_at
from .documents import Document
from .symbol_index import Symbol, SymbolIndex, SymbolKind

_WORD = re.compile(r"\w+")


def hover(document: Document, offset: int, proofs: VerifyReport | None = None) -> str:
    """Return the hover text at `offset`, or "" if there is none."""
    found = document.exact or document.understood
    symbol_index = SymbolIndex() if found is None else found.symbol_index
    mention = symbol_index.at(document.path, offset) if document.exact else None
    word = word_at(document.text, offset)
    if mention is None and (info := annotations_at(document.text[:offset]).get(word)):
        return f"`{info.example}`: {info.summary}\n\nSee `soma explain {info.section}`."
    if found is not None and found.program is not None and document.exact:
        typed = typed_name(found.program, document.path, offset, word)
        if typed and (mention is None or mention.symbol.kind is SymbolKind.VARIABLE):
            return _code(typed)
    symbol = mention.symbol if mention else next(iter(symbol_index.named(word)), None)
    if symbol is not None and found is not None and found.program is not None:
        return _describe_symbol(found.program, symbol_index, symbol, proofs)
    if entry := entries().get(word):
        result = f"\n// {entry.result}" if entry.result else ""
        text = with_commands(entry.text, "builtins")
        return f"{_code(entry.signature)}\n{text}\n\n{_code(entry.example + result)}"
    return ""


def word_at(text: str, offset: int) -> str:
    """Return the word that contains `offset` or ends there."""
    start = offset
    while start and (text[start - 1].isalnum() or text[start - 1] == "_"):
        start -= 1
    found = _WORD.match(text, start)
    return found[0] if found else ""


def _describe_symbol(
    program: Program, symbol_index: SymbolIndex, symbol: Symbol, proofs: VerifyReport | None
) -> str:
    parts = [_code(symbol.declaration or symbol.name)]
    declared = symbol_index.declaration(symbol)
    if declared is not None:
        parts.append(comment_above(declared.source, declared.start))
    if symbol.kind is SymbolKind.HANDLER:
        parts += [f"- {effect}" for effect in _effects(program, symbol)]
    if symbol.kind is SymbolKind.SLOT:
        parts += _promises(program, symbol)
    if symbol.kind is SymbolKind.STATE:
        parts += _state_transitions(program, symbol)
        parts += _verification_results(symbol, proofs)
    return "\n".join(part for part in parts if part)


def _effects(program: Program, symbol: Symbol) -> list[str]:
    program = without_generated_code(program)
    for cell in program.all_cells:
        handler = handlers_of(cell).get(symbol.name)
        if cell.name == symbol.owner and handler is not None:
            cost = cost_of_call(program, handler_body(cell, handler))
            return [*describe_effects(program, cell, handler), f"cost: {cost}"]
    return []


def _promises(program: Program, symbol: Symbol) -> list[str]:
    """Describe the guarantees of a slot's properties."""
    infos = {name: info.summary for name, info in annotations_of(Target.SLOT).items()}
    slots = [x for cell, x in program.slots.get(symbol.name, ()) if cell.name == symbol.owner]
    return [
        f"- `{prop.name}`: {infos[prop.name]}"
        for slot in slots[:1]
        for prop in slot.all_properties
        if infos.get(prop.name)
    ]


def _state_transitions(program: Program, symbol: Symbol) -> list[str]:
    """Describe the transitions into and out of a state."""
    for cell in program.all_cells:
        for machine in sections(cell, n.Machine):
            if machine.name == symbol.owner:
                edges = machine.transitions
                into = [edge.source for edge in edges if edge.target == symbol.name]
                out = [a.target for a in edges if a.source in (symbol.name, "*")]
                start = ["(initial state)"] if machine.initial == symbol.name else []
                return [
                    f"- from {_format_states([*start, *into])}",
                    f"- to {_format_states([name for name in out if name != symbol.name])}",
                ]
    return []


def _format_states(names: list[str]) -> str:
    shown = ["any state" if name == "*" else name for name in dict.fromkeys(names)]
    return ", ".join(shown) or "(none)"


def _verification_results(symbol: Symbol, proofs: VerifyReport | None) -> list[str]:
    """Return the `verify` results for the properties that mention a state."""
    if proofs is None:
        return []
    return [
        f"- {'✓' if verdict.passed else '✗'} {verdict.property}"
        for temporal in proofs.temporal
        if temporal.machine == symbol.owner
        for verdict in temporal.verdicts
        if re.search(rf"\b{re.escape(symbol.name)}\b", verdict.property)
    ]


def _code(text: str) -> str:
    return f"```soma\n{text}\n```"


# --- Types of expressions -------------------------------------------------------------------------


def typed_name(program: Program, path: str, offset: int, word: str) -> str:
    """Return `word: Type` for the variable or field at `offset`, or "" if there is none."""
    program = without_generated_code(program)
    resolution = resolve(program)
    for body in resolution.bodies():
        if not _covers(body.root, path, offset):
            continue
        scopes, nodes = resolution.scopes(body), resolution.nodes(body)
        for node in reversed(nodes):  # inner nodes first
            value = _value(node, word, scopes, nodes) if _covers(node, path, offset) else None
            if value is not None and isinstance(node, n.Let) and node.type is not None:
                return f"{word}: {node.type.span.text}"
            if value is not None:
                return f"{word}: {infer(program).of(value)}"
    return ""


def _covers(node: n.Node, path: str, offset: int) -> bool:
    return node.span.start <= offset <= node.span.end and node.span.source.path == path


def _value(node: n.Node, word: str, scopes: Scopes, nodes: Sequence[n.Node]) -> n.Node | None:
    """Return the expression that has the type of `word`, if `node` reads or declares it."""
    if isinstance(node, n.Field):
        return node if node.name == word else None
    var = scopes.var(node)
    if var is None or var.name != word:
        return None
    if isinstance(node, n.Let):
        return node.value
    if isinstance(node, n.Name):
        return node
    return next((use for use in nodes if isinstance(use, n.Name) and scopes.var(use) is var), None)
