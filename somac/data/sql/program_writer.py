"""Writes the source of a program whose slots hold the tables of a database."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value, text
from somart.core.values.scalars import SPELLINGS

from ...formatter import format_text
from . import expressions as sql
from .catalog import DJANGO_MARK, JSON, Database
from .field_types import converter
from .names import Namespace, pascal_case
from .slot_model import Field, SlotModel, literal

_CELL = "Main"
_SPECIAL_TYPES = (
    *(_CELL, *SPELLINGS, "Any", "List", "Map", "Log", "Unit", "Patch", "Markup", "Html", "Lambda"),
    *("Request", "Response", "File", "Caller", "Claims", "Duration", "None", "True", "False"),
)
_DJANGO_ROLES = {"is_staff": "staff", "is_superuser": "superuser"}
_SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }"
_HOME = '\n    on home() [GET "/", public] { "Add your routes to main.cell." }'
"""A program needs a handler to be served. This one reveals no data."""
_LOGIN = """
    on login({name}: String, password: String) [POST "/login", public] {{
        let row = {lookup}
        let is_valid = check_password(password, row?.password)
        require is_valid{is_active} else 401 "wrong {name} or password"
        let roles: List<String> = []{roles}
        sign_in({name}, roles)
    }}

    on me(req: Request) [GET "/me", user] {{ return {{ {name}: req.user, roles: req.roles }} }}

    on logout() [POST "/logout", user] {{ sign_out() }}"""


class ProgramWriter:
    """The `source` of a database's program, and the `omissions` that it does not express."""

    def __init__(self, database: Database) -> None:
        models = {name: SlotModel(database, table) for name, table in database.tables.items()}
        self._models = list(models.values())
        self._names = Namespace(_SPECIAL_TYPES, "Row")
        self._records = {
            model: self._names.add(pascal_case(model.table.slot, "table")) for model in self._models
        }
        self._enums: dict[tuple[str, ...], tuple[str, dict[str, str]]] = {}
        """The name and variants of each enum, by its SQL name and labels."""
        for model in self._models:
            for key in model.table.foreign_keys:
                model.add_foreign_key(key, models)
        records = list(map(self._record, self._models))
        cell = "\n".join(self._cell_lines(DJANGO_MARK in models))
        source = "\n\n".join([_SCALE, *self._enum_declarations(), *records, cell]) + "\n"
        self.source = format_text(source).text or source
        own = (line for model in self._models for line in model.omissions)
        self.omissions = sorted({*database.omissions, *own})

    def _enum(self, model: SlotModel, field: Field) -> tuple[str, dict[str, str]]:
        name = field.column.enum or f"{model.table.slot}_{field.name}"
        if (identity := (name, *field.labels)) not in self._enums:
            wanted = {label: pascal_case(label, "value") for label in field.labels}
            # A variant is also read by its own name, which must not be another one's label.
            foreign = [label for label in wanted if wanted[label] != label]
            names = Namespace([*_SPECIAL_TYPES, *self._records.values(), *foreign], "Value")
            variants = {x: names.add(wanted[x]) for x in sorted(wanted, key=foreign.__contains__)}
            self._enums[identity] = self._names.add(pascal_case(name, "enum")), wanted | variants
        return self._enums[identity]

    def _enum_declarations(self) -> Iterator[str]:
        for name, variants in self._enums.values():
            lines = "".join(f"        {own} = {literal(x)}\n" for x, own in variants.items())
            yield f"cell type {name} {{\n    variants {{\n{lines}    }}\n}}"

    def _type(self, model: SlotModel, field: Field) -> str:
        if not field.labels:
            return field.type
        return field.type.replace("String", self._enum(model, field)[0])

    def _record(self, model: SlotModel) -> str:
        lines = [] if model.key else [f"{model.table.row_number}: Int"]
        for field in model.fields.values():
            default = self._default(model, field)
            # `Any` admits `()`, but a default would replace it.
            is_optional = bool(default) if field.type == "Any" else field.column.nullable
            declared = self._type(model, field) + "?" * is_optional + _constraints(field)
            lines.append(f"{field.name}: {declared}{default}")
        return "\n    ".join([f"cell type {self._records[model]} {{", *lines]) + "\n}"

    def _default(self, model: SlotModel, field: Field) -> str:
        written = field.column.default
        is_id = written.startswith("nextval(") and field in model.key
        if is_id or written.partition("::")[0].lower() in ("", "null"):
            return ""
        operand = sql.operand(sql.tokenize(written))
        has_literals = field.type not in ("Bytes", "Any") or field.column.type == JSON
        with suppress(TypeMismatch, KeyError):  # SQL does not check a default until it is used
            if operand and not operand.column and has_literals:
                value = converter(field.column, field.type + _constraints(field))(operand.literal)
                return f" = {self._value(model, field, value)}"
        model.omit(field.column.name, f"the default {written}")
        return ""

    def _value(self, model: SlotModel, field: Field, value: Value) -> str:
        if not field.labels:
            return literal(value)
        if type(value) is list:
            return f"[{', '.join(self._value(model, field, item) for item in value)}]"
        name, variants = self._enum(model, field)
        return f"{name}.{variants[value]}"

    def _cell_lines(self, is_django: bool) -> Iterator[str]:
        yield f"cell {_CELL} {{\n    memory {{"
        for model in self._models:
            key = ", ".join(self._type(model, part) for part in model.key) or "Int"
            declared = f"Map<{f'({key})' if model.key[1:] else key}, {self._records[model]}>"
            listed = ", ".join(dict.fromkeys(model.properties))
            yield f"        {model.table.slot}: {declared} [{listed}]"
        yield "    }"
        for model in self._models:
            for name, condition in model.rules.items():
                yield f'\n    rule "{name}" [enforced]'
                yield f"        for row in {model.table.slot} {{ {condition} }}"
        logins = map(_django_login, self._models if is_django else ())
        yield next(filter(None, logins), _HOME)
        yield "}"


def _constraints(field: Field) -> str:
    listed = ", ".join(f"{name}({text(bound)})" for name, bound in field.constraints.items())
    return f" [{listed}]" if listed and not field.labels else ""


def _django_login(model: SlotModel) -> str:
    """Return the handlers for a session if this is Django's table of users, or else ""."""
    types, slot = {field.name: field.type for field in model.fields.values()}, model.table.slot
    key = [part.name for part in model.key]
    unique = [
        name
        for name in ("username", "email", *types)
        if types.get(name) == "String" and (f"unique({name})" in model.properties or key == [name])
    ]
    if not (unique and types.get("password") == "String" and "last_login" in types):
        return ""
    roles = (
        f'\n        if row?.{flag} ?? false {{ roles = push(roles, "{role}") }}'
        for flag, role in _DJANGO_ROLES.items()
        if types.get(flag) == "Bool"
    )
    return _LOGIN.format(
        name=unique[0],
        lookup=f"{slot}.values |> filter(u => u.{unique[0]} == {unique[0]}) |> first()",
        is_active=" && (row?.is_active ?? false)" * (types.get("is_active") == "Bool"),
        roles="".join(roles),
    )
