"""Checks of the options of types, such as `[tag("type")]`, and of wire names."""

from collections.abc import Iterable, Iterator, Mapping

from somart.core.model.stored_types import NO_OPTIONS, WireOptions

from ...frontend import nodes as n
from ...frontend.catalogue.annotations import (
    Target,
    annotation_fix,
    annotations_of,
)
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.wire_notes import OTHER
from ...frontend.program import Program
from ...resolve.annotations.wire_options import wire_options
from ..context import error


def check_wire_options(program: Program) -> Iterator[Diagnostic]:
    """Report invalid options, and wire forms that could not be read back."""
    options = wire_options(program)
    for cell in (cell for cell in program.declared_cells if cell.kind == "type"):
        yield from _annotations(program, cell)
    clashes: dict[object, Diagnostic] = {}  # a derived record repeats the fields of another
    for name, record in program.records.items():
        fields = {field.name: field.type for field in record.fields}
        for clash in _clashes(name, fields, options.get(name, NO_OPTIONS).names):
            clashes.setdefault(clash.span, clash)
    yield from clashes.values()
    for owner, variants in program.sums.items():
        names = {name: str(each.wire) for name, each in variants.items() if each.wire is not None}
        yield from _clashes(owner, variants, names)
        for name, variant in variants.items():
            own = options.get(f"{owner}.{name}", NO_OPTIONS)
            yield from _clashes(name, dict(variant.fields), own.names)
            if problem := _variant_problem(program, variant, options.get(owner, NO_OPTIONS), own):
                yield _invalid(f"variant '{name}' of '{owner}' {problem[0]}", variant, problem[1])


def _invalid(message: str, node: n.Node, fix: str) -> Diagnostic:
    return error("E462", "invalid_type", message, node, fix)


def _annotations(program: Program, cell: n.Cell) -> Iterator[Diagnostic]:
    variants = program.sums.get(cell.name, {})
    target = Target.SUM if variants else Target.RECORD
    known = {name: info.example for name, info in annotations_of(target).items()}
    seen = set()
    for note in cell.annotations:
        word = note.word
        if word not in known:
            fix = annotation_fix(word, target)
            yield _invalid(f"unknown option '{word}' of type '{cell.name}'", note, fix)
        elif len(note.names) != ("(" in known[word]) or not all(note.names) or word in seen:
            yield _invalid(f"invalid use of `{word}`", note, f"write it once, like `{known[word]}`")
        elif word == OTHER and note.names[0] not in variants:
            message = f"'{cell.name}' has no variant '{note.names[0]}'"
            yield _invalid(message, note, f"add `{note.names[0]}` to its variants")
        seen.add(word)


def _clashes(
    owner: str, members: Mapping[str, n.Node], wire_names: Mapping[str, str]
) -> Iterator[Diagnostic]:
    """Report a wire name that is either name of another member, as some input accepts both."""
    taken = {name: name for name in members}
    for name, wire in wire_names.items():
        if (other := taken.setdefault(wire, name)) != name:
            member = "variant" if isinstance(members[name], n.VariantDecl) else "field"
            message = f"\"{wire}\" names both '{other}' and '{name}' of '{owner}'"
            fix = f"give each {member} its own wire name"
            yield error("E461", "other", message, members[name], fix)


def _variant_problem(
    program: Program, variant: n.VariantDecl, options: WireOptions, own: WireOptions
) -> tuple[str, str] | None:
    is_other, has_fields = variant.name == options.other, variant.shape != "unit"
    name_type = "Int" if options.is_numeric else "String"
    if options.is_numeric and type(variant.wire) is not int and not (is_other and has_fields):
        return "has no number, unlike the others", "give every variant one, as in `Low = 1`"
    if options.tag:
        return _tagged_problem(program, variant, options, own)
    if is_other and has_fields and variant.types != (n.TypeRef(name_type),):
        return "cannot hold an unknown name", f"write `{variant.name}({name_type})`"
    if options.is_numeric and has_fields and not is_other:
        return "has both fields and a number", 'name the field for the number: `[tag("type")]`'
    return None


def _tagged_problem(
    program: Program, variant: n.VariantDecl, options: WireOptions, own: WireOptions
) -> tuple[str, str] | None:
    fields: Iterable[str] = dict(variant.fields)
    if variant.types:
        content = variant.types[0]
        record = program.records.get(content.name)
        is_map = content == n.TypeRef("Map")
        if variant.types[1:] or content.optional or not (record or is_map):
            return "has no fields to send beside the tag", "name its fields, or give it one record"
        fields = [field.name for field in record.fields] if record else [options.tag]
        own = wire_options(program).get(content.name, NO_OPTIONS)
    holds_tag = any(own.names.get(field, field) == options.tag for field in fields)
    if holds_tag and variant.fields and variant.name != options.other:
        return f"has the tag '{options.tag}' as a field", "remove it: the variant is the tag"
    if options.is_numeric and variant.wire is None and not holds_tag:
        return "has no number to send", f"give it the field `{options.tag}: Int`"
    return None
