"""Requires `from __future__ import annotations` where it saves time, and rejects it elsewhere.

Python evaluates an annotation only when it is read, and a record reads those of its fields as it is
defined. "Design rules" in docs/architecture.md says what that costs.

Usage: future_imports.py PATH...
"""

import ast
import sys
from pathlib import Path

MISSING = "a field names a lazy import or a later class: add `from __future__ import annotations`"
NEEDLESS = "no field names a lazy import or a later class: remove the `__future__` import"

_READING_BASES = {"Frozen", "NamedTuple", "Protocol", "Struct", "TypedDict"}


def _names(*nodes):
    """Return the identifiers in some expressions."""
    parts = [*ast.walk(node) for node in nodes]
    variables = {part.id for part in parts if isinstance(part, ast.Name)}
    return variables | {part.attr for part in parts if isinstance(part, ast.Attribute)}


def _classes(statement):
    if isinstance(statement, ast.ClassDef):
        yield statement
        for member in statement.body:
            yield from _classes(member)


def reading_classes(modules):
    """Return the names of the classes whose subclasses read their annotations."""
    classes = [*_classes(statement) for module in modules for statement in module.body]
    inheriting, count = {"Frozen", "Struct"}, 0
    while count < (count := len(inheriting)):
        inheriting |= {cls.name for cls in classes if _names(*cls.bases) & inheriting}
    return inheriting | _READING_BASES


def _defined_by(statement):
    match statement:
        case ast.ClassDef(name) | ast.TypeAlias(ast.Name(name)) | ast.Assign([ast.Name(name)]):
            return {name}
        case ast.Import(names, is_lazy=1) | ast.ImportFrom(names=names, is_lazy=1):
            return {alias.asname or alias.name.partition(".")[0] for alias in names}
    return set()


def _first_deferred_field(module, reading):
    """Return a field that is read before a name in its annotation is loaded, or None."""
    deferred = {*_defined_by(statement) for statement in module.body}
    for statement in module.body:
        for cls in _classes(statement):
            if _names(*cls.bases) & reading or "dataclass" in _names(*cls.decorator_list):
                for field in cls.body:
                    if isinstance(field, ast.AnnAssign) and _variables(field) & deferred:
                        return field
        if not isinstance(statement, ast.Import | ast.ImportFrom):
            deferred -= _defined_by(statement)
    return None


def _variables(field):
    return {part.id for part in ast.walk(field.annotation) if isinstance(part, ast.Name)}


def violation(module, reading):
    """Return the line and the message if a module is wrong, or else None."""
    imports = (statement for statement in module.body if isinstance(statement, ast.ImportFrom))
    future = next((statement for statement in imports if statement.module == "__future__"), None)
    field = _first_deferred_field(module, reading)
    if field and not future:
        return field.lineno, MISSING
    if future and not field:
        return future.lineno, NEEDLESS
    return None


def main(roots):
    paths = sorted([*Path(root).rglob("*.py") for root in roots])
    modules = {path: ast.parse(path.read_text("utf-8")) for path in paths}
    reading = reading_classes(modules.values())
    results = {path: violation(module, reading) for path, module in modules.items()}
    messages = [f"{path}:{result[0]}: {result[1]}" for path, result in results.items() if result]
    for message in messages:
        print(message)
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
