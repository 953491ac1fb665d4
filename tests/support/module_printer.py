"""Pretty-prints modules, cells and their sections, for round-trip tests of the parser."""

import re
from collections.abc import Iterable
from dataclasses import replace

from somac.frontend import nodes as n
from somac.frontend.program import python_of
from somac.frontend.syntax.printer import (
    ExpressionPrinter,
    calendar_text,
    param_text,
    params_text,
    quoted,
    type_text,
)

_UNITS = (("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1))
_BARE_OPTION = re.compile(r"\[[^\[\]\"]*\]|[A-Za-z0-9_.%-]+")


def print_module(module: n.Module) -> str:
    """Return the source text of a module."""
    parts = ["\n".join(_use(u) for u in module.uses)] if module.uses else []
    parts += [_section(const, 0) for const in module.consts]
    parts += (f"type {a.name}{_generic(a)} = {_type(a.type)}" for a in module.aliases)
    parts += map(_setting, module.settings)
    parts += [cell_text(cell) for cell in module.cells]
    sections = *module.tests, *module.scales, *module.migrations
    parts += [_section(section, 0) for section in sections]
    return "\n\n".join(parts) + "\n" if parts else ""


def _setting(setting: n.Setting) -> str:
    field = setting.field
    notes = field.type.constraints
    if setting.secret:
        notes = (n.Property("secret", ()), *notes)
    return f"setting {_field(replace(field, type=replace(field.type, constraints=notes)))}"


def _use(use: n.Use) -> str:
    target = "::".join(use.parts) if use.text is None else quoted(use.text)
    return f"use {target} as {use.alias}" if use.alias else f"use {target}"


def _generic(node: n.Cell | n.Alias | n.Handler) -> str:
    return f"<{', '.join(node.type_params)}>" if node.type_params else ""


def cell_text(cell: n.Cell, indent: int = 0) -> str:
    """Return the source text of a cell. The first line is not indented."""
    kind = "" if cell.kind == "cell" else f"{cell.kind} "
    params = _generic(cell)
    settings = (f"{key}: {_option(value)}" for key, value in cell.options)
    options = ", ".join([*settings, *map(_annotation, cell.annotations)])
    head = f"cell {kind}{cell.name}{params}{_notes((), cell.was)}"
    head += f" [{options}]" if options else ""
    if len(cell.sections) == 1 and isinstance(fields := cell.sections[0], n.RecordFields):
        return _braces(head, map(_field, fields.fields), indent)
    return _braces(head, [_section(s, indent + 1) for s in cell.sections], indent)


def _annotation(note: n.Annotation) -> str:
    return f"{note.word}({', '.join(map(quoted, note.names))})" if note.names else note.word


def _notes(notes: Iterable[str], was: n.Was | None) -> str:
    listed = ", ".join([*notes, *([] if was is None else [f"was {was.name}"])])
    return f" [{listed}]" if listed else ""


def _field(field: n.Param) -> str:
    if field.name == n.SHARED:
        return param_text(field)
    default = "" if field.default is None else f" = {_expr(field.default, 0)}"
    notes = _notes(map(_property, field.type.constraints), field.was)
    return f"{field.name}: {_type(replace(field.type, constraints=()))}{notes}{default}"


def _type(ref: n.TypeRef) -> str:
    return type_text(ref, constraints=True)


def _wire(variant: n.VariantDecl) -> str:
    if isinstance(variant.wire, int):
        return f" = {variant.wire}"
    return "" if variant.wire is None else f" = {quoted(variant.wire)}"


def _option(value: str) -> str:
    return value if _BARE_OPTION.fullmatch(value) else quoted(value)


def _braces(head: str, entries: Iterable[str], indent: int) -> str:
    inner, outer = "\n" + "    " * (indent + 1), "\n" + "    " * indent
    body = "".join(inner + entry for entry in entries)
    return f"{head} {{{body}{outer}}}" if body else f"{head} {{}}"


def _section(section: n.Section, indent: int) -> str:
    match section:
        case n.Handler():
            return _handler(section, indent)
        case n.Lookup(field, params, rows, label):
            head = f"lookup {field}({params_text(params)})" if params else f"lookup {field}"
            return f"{head} {_page_rows(rows)} {{ {_expr(label, indent)} }}"
        case n.Memory(slots, invariants, local):
            entries = [_slot(s) for s in slots]
            for at, invariant in enumerate(invariants):
                mark = "[local] " if at in local else ""
                entries.append(f"invariant {mark}{_expr(invariant, indent + 1)}")
            return _braces("memory", entries, indent)
        case n.Machine():
            return _machine(section, indent)
        case n.Face(declarations):
            return _braces("face", [_face_item(d, indent + 1) for d in declarations], indent)
        case n.PropertyTest():
            return _property_test(section, indent)
        case n.Every(milliseconds, body, calendar):
            rhythm = calendar_text(calendar) if calendar else _duration(milliseconds)
            return f"every {rhythm} {ExpressionPrinter(indent).block(body)}"
        case n.After(milliseconds, body, state):
            place = f" in {state}" if state else ""
            return f"after {_duration(milliseconds)}{place} {ExpressionPrinter(indent).block(body)}"
        case n.Interior(cells):
            return _braces("interior", [cell_text(c, indent + 1) for c in cells], indent)
        case _:
            return _plain_section(section, indent)


def _plain_section(section: n.Section, indent: int) -> str:
    match section:
        case n.Scale(entries):
            return _braces("scale", [_scale_entry(e) for e in entries], indent)
        case n.Test(name, body):
            return f"test {quoted(name)} {ExpressionPrinter(indent).block(body)}"
        case n.Const(name, value):
            return f"const {name} = {_expr(value, indent)}"
        case n.DataRule(name, value, annotations) | n.Policy(name, annotations, rows=value):
            word = "policy" if isinstance(section, n.Policy) else "rule"
            annotations = (*annotations, *_roles("admits", getattr(section, "admits", ())))
            marks = f" [{', '.join(annotations)}]" if annotations else ""
            return f"{word} {quoted(name)}{marks} {_expr(value, indent)}"
        case n.Tenant(slot, n.ForRows((head,), _, body)):
            return f"tenant {head.row.name} in {slot} {ExpressionPrinter(indent).block(body)}"
        case n.Migration(number, steps, hold, same, skip_rules):
            notes = ["hold"] * hold + ["skip_rules"] * skip_rules
            notes += [f"same({quoted(a)}, {quoted(b)})" for a, b in same]
            owner = f" of {section.cell}" if section.cell else ""
            head = f"migrate {number}{owner}{_notes(notes, None)}"
            entries = [_migration_step(step, indent + 1) for step in steps]
            entries += map(_slot_use, section.uses)
            entries += (_backfill(backfill, indent + 1) for backfill in section.backfills)
            return _braces(head, entries, indent)
        case n.Variants(variants):
            return _braces(
                "variants", [_variant(v) + _wire(v) + _variant_notes(v) for v in variants], indent
            )
    raise AssertionError(f"not a section: {type(section).__name__}")


def _expr(expr: n.Expr, indent: int) -> str:
    if isinstance(expr, n.ForRows):
        guard = f" where {_expr(expr.guard, indent)}" if expr.guard else ""
        body = ExpressionPrinter(indent).block(expr.body)
        return f"for {', '.join(map(_row_range, expr.ranges))}{guard} {body}"
    return ExpressionPrinter(indent).expr(expr)


def _row_range(one: n.RowRange) -> str:
    row = f"{one.old.name} -> {one.row.name}" if one.old else one.row.name
    return f"({one.key.name}, {row}) in {one.slot.name}" if one.key else f"{row} in {one.slot.name}"


def _run_move(move: n.RunMove) -> str:
    values = ", ".join(f"{name}: {_expr(value, 0)}" for name, value in move.values)
    skips = _notes([f"skip {name}" for name in move.skipped], None)
    return f"{move.source} -> {move.target}{skips}" + (f" {{ {values} }}" if values else "")


def _handler(handler: n.Handler, indent: int) -> str:
    returns = f" -> {_type(handler.returns)}" if handler.returns else ""
    notes = _notes(handler.annotations, handler.was)
    head = f"on {handler.name}{_generic(handler)}({params_text(handler.params)}){returns}{notes}"
    if isinstance(handler, n.Workflow):
        notes = _notes(map(_property, handler.properties), handler.was)
        head = f"workflow {handler.name}({params_text(handler.params)}){notes}"
    body = handler.body
    if isinstance(handler, n.Page):
        return _page_block(head.replace("on", "page", 1), body, indent)
    if python_of(handler) is not None:
        return head
    statements = ExpressionPrinter(indent + 1).statements(body.statements)
    return _braces(head, statements, indent)


def _migration_step(step: n.Conversion | n.StateConversion | n.Drop, indent: int) -> str:
    if isinstance(step, n.StateConversion):
        return _braces(f"convert state {step.machine}", [*map(" -> ".join, step.moves)], indent)
    if isinstance(step, n.RunConversion):
        return _braces(f"convert workflow {step.workflow}", [*map(_run_move, step.moves)], indent)
    if isinstance(step, n.Drop):
        listed = ", ".join(map(_property, step.properties))
        return f"drop {step.name} [{listed}]" if listed else f"drop {step.name}"
    assert step.function is not None  # only loaded programs lack it
    into = "" if step.target == step.source else f" into {step.target}"
    words = {"rows": "convert", "revert": "revert"}.get(step.kind, f"convert {step.kind}")
    head = f"{words} {step.source}({params_text(step.function.params)}){into}"
    if step.result is not None:
        head += f" -> {_type(step.result)}"
    statements = ExpressionPrinter(indent + 1).statements(step.function.body.statements)
    return _braces(head, statements, indent)


def _slot_use(use: n.SlotUse) -> str:
    name = f"{use.cell}.{use.name}" if use.cell else use.name
    order = "" if use.after is None else f" [after {use.after}]"
    return f"use {name}: {_type(use.type)}{order}"


def _backfill(backfill: n.Backfill, indent: int) -> str:
    body = ExpressionPrinter(indent).block(backfill.body)
    return f"backfill ({backfill.key}, {backfill.row}) in {backfill.source} {body}"


def _slot(slot: n.Slot) -> str:
    return f"{slot.name}: {_type(slot.type)}{_notes(map(_property, slot.properties), slot.was)}"


def _property(prop: n.Property) -> str:
    def argument(arg):
        is_name = isinstance(arg, n.Str) and not arg.parts
        is_name = is_name and (arg.value[:1].isupper() or prop.name == "currency")
        return arg.value if is_name else _expr(arg, 0)

    args = ", ".join([*map(argument, prop.args), *_roles("roles", prop.roles)])
    return f"{prop.name}({args})" if args else prop.name


def _roles(word: str, roles) -> list[str]:
    return [f"{word}({', '.join(_expr(role, 0) for role in roles)})"] if roles else []


def _machine(machine: n.Machine, indent: int) -> str:
    type_ = f": {machine.type}" if machine.type else ""
    head = f"state {machine.name}{type_}{_notes(map(_property, machine.properties), machine.was)}"
    entries = [f"initial: {machine.initial}"] if machine.explicit_initial else []
    entries += [one.name + _notes((), one.was) for one in machine.renamed]
    entries += [_transition(t, indent + 1) for t in machine.transitions]
    return _braces(head, entries, indent)


def _transition(transition: n.Transition, indent: int) -> str:
    printer = ExpressionPrinter(indent + 1)
    entries = []
    if transition.guard is not None:
        entries.append(f"guard {{ {printer.expr(transition.guard)} }}")
    if transition.effect is not None:
        entries.append(f"effect {printer.block(transition.effect)}")
    arrow = f"{transition.source} -> {transition.target}"
    return _braces(arrow, entries, indent) if entries else arrow


def _face_item(item: n.Signature | n.Promise, indent: int) -> str:
    printer = ExpressionPrinter(indent)
    match item:
        case n.Promise(value, text):
            if text and isinstance(value, n.Str):
                return f"promise {_expr(value, indent)}"
            shown = printer.constraint(value)
            return f"promise ({shown})" if shown.startswith('"') else f"promise {shown}"
        case n.Signature():
            return _signature(item)


def _signature(item: n.Signature) -> str:
    returns = f" -> {_type(item.returns)}" if item.returns else ""
    return f"{item.kind} {item.name}({params_text(item.params)}){returns}"


def _property_test(test: n.PropertyTest, indent: int) -> str:
    count = f" count {test.count}" if test.count is not None else ""
    variable = f"{test.variable}: {test.type} in {test.low}..{test.high}"
    ensures = _expr(test.ensures, indent)
    return f"property {quoted(test.name)} forall {variable}{count} ensures {ensures}"


def _scale_entry(entry: n.ScaleEntry) -> str:
    bare = isinstance(entry.value, int) or entry.key in ("shard", "consistency")
    first = str(entry.value) if bare else quoted(str(entry.value))
    return f"{entry.key}: {', '.join((first, *entry.others))}"


def _duration(milliseconds: int) -> str:
    unit, size = next((u, s) for u, s in _UNITS if milliseconds % s == 0)
    return f"{milliseconds // size}{unit}"


def _variant(variant: n.VariantDecl) -> str:
    if variant.shape == "tuple":
        return f"{variant.name}({', '.join(_type(t) for t in variant.types)})"
    if variant.shape == "struct":
        inside = ", ".join(f"{name}: {_type(t)}" for name, t in variant.fields)
        return f"{variant.name} {{ {inside} }}" if inside else f"{variant.name} {{}}"
    return variant.name


def _variant_notes(variant: n.VariantDecl) -> str:
    labels = [] if variant.label is None else [f"label({quoted(variant.label)})"]
    return _notes(labels, variant.was)


def _page_block(head: str, block: n.Block, indent: int) -> str:
    return _braces(head, (_page_part(part, indent + 1) for part in block.statements), indent)


def _page_part(part: n.Node, indent: int) -> str:
    printer = ExpressionPrinter(indent)
    match part:
        case n.If(condition, then, otherwise):
            text = _page_block(f"if {printer.header(condition)}", then, indent)
            if isinstance(otherwise, n.If):
                return f"{text} else {_page_part(otherwise, indent)}"
            return _page_block(f"{text} else", otherwise, indent) if otherwise else text
        case n.Heading(value, is_title):
            return f"{'title' if is_title else 'heading'} {printer.expr(value)}"
        case n.Show(subject, columns):
            return _page_block(f"show {printer.header(subject)}", columns, indent)
        case n.History(subject, columns):
            return _page_block(f"history {printer.header(subject)}", columns, indent)
        case n.Figure(label, value):
            return f"figure {printer.expr(label)} {printer.expr(value)}"
        case n.Chart(rows, columns):
            return _page_block(f"chart {_page_rows(rows)}", columns, indent)
        case n.Table(rows, columns, address):
            link = f" to {printer.header(address)}" if address else ""
            return _page_block(f"table {_page_rows(rows)}{link}", columns, indent)
        case n.Column(field, label, value):
            head = printer.expr(label) if label else field
            return f"{head}: {printer.expr(value)}," if value else f"{head},"
        case n.Button(text, target, args, options, row, address, is_form):
            call = f"{printer.expr(target).removesuffix('()')}({printer.args(args)})"
            words = ["form" if is_form else "button", printer.expr(text), call]
            words += [_page_options(options)] if options else []
            words += ["from", printer.expr(row)] if row else []
            return " ".join(words + (["to", printer.expr(address)] if address else []))
    return printer.stmt(part)


def _page_rows(rows: n.PageRows) -> str:
    printer = ExpressionPrinter(None)
    options = f"{_page_options(rows.options)} " if rows.options else ""
    condition = f" where {printer.header(rows.condition)}" if rows.condition else ""
    return f"{options}for {rows.row.name} in {printer.header(rows.source)}{condition}"


def _page_options(options: Iterable[n.PageOption]) -> str:
    def text(option: n.PageOption) -> str:
        args = ", ".join(quoted(arg.value) if arg.parts else arg.value for arg in option.args)
        return f"{option.word}({args})" if args else option.word

    return f"[{', '.join(map(text, options))}]"
