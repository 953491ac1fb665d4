"""Writes the source of a program whose slots hold the tables of a database."""

from collections.abc import Iterator
from contextlib import suppress
from decimal import MAX_PREC, ROUND_HALF_UP, Context, Decimal, InvalidOperation
from functools import partial

from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value
from somart.core.values.scalars import SPELLINGS

from ...formatter import format_text
from . import expressions as sql
from .catalog import COUNTER_TYPE, DJANGO_MARK, JSON, Database, Impact, Omission
from .computed_defaults import counter_handler, defaults_handler
from .names import Namespace, pascal_case
from .partial_indexes import add_partial_index
from .record_fields import Field, is_generated_key, literal
from .slot_model import SlotModel

_CELL = "Main"
_SQL_ROUNDING = Context(MAX_PREC, ROUND_HALF_UP)
_SPECIAL_TYPES = (
    *(_CELL, *SPELLINGS, "Any", "List", "Map", "Log", "Unit", "Patch", "Markup", "Html", "Lambda"),
    *("Request", "Response", "File", "Caller", "Claims", "Duration", "None", "True", "False"),
)
_DJANGO_ROLES = {"is_staff": "staff", "is_superuser": "superuser"}
_SCALE = "scale { replicas: 3, consistency: strong, tolerance: 1 }"
_HOME = '\n    on home() [GET "/", public] { "Add your routes to main.cell." }'
"""A program needs a handler to be served. This one reveals no data."""
_IDS = "the sequences and ranges of ids: next_id() serves all tables, above their last ids"
_VARIANTS = "the exact labels of enums: input may also have the name of a variant"
_LOGIN = """
    on login({name}: String, password: String) [POST "/login", public] {{
        let row = {lookup}
        let is_valid = check_password(password, row?.password)
        require is_valid{is_active} else 401 "wrong {name} or password"
        sign_in({user})
    }}

    on roles_of(caller: Caller) -> List<String> [session_roles] {{
        let {name} = caller.user
        let row = {lookup}
        require row != (){is_active} else 401 "this account is closed"
        let roles: List<String> = []{roles}
        roles
    }}

    on me(req: Request) [GET "/me", user] {{ return {{ {name}: req.user, roles: req.roles }} }}

    on logout() [POST "/logout", user] {{ sign_out() }}"""


class ProgramWriter:
    """The `source` of a database's program, and its `omissions`, the most serious first."""

    def __init__(self, database: Database) -> None:
        models = {name: SlotModel(database, table) for name, table in database.tables.items()}
        self._models, self._counters = list(models.values()), database.counters
        self._computed: dict[SlotModel, list[Field]] = {model: [] for model in self._models}
        """The fields whose defaults are not constants."""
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
        for model in self._models:
            for index in model.partial_indexes:
                add_partial_index(model, index, partial(self._value, model))
        cell = "\n".join(self._cell_lines(DJANGO_MARK in models))
        source = "\n\n".join([_SCALE, *self._enum_declarations(), *records, cell]) + "\n"
        self.source = format_text(source).text or source
        self.omissions = _listed(database, has_enums=bool(self._enums))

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
        lines = [] if model.key else [f"{model.surrogate}: Int"]
        for field in model.fields.values():
            default = self._default(model, field)
            # `Any` admits `()`, but a default would replace it.
            is_optional = bool(default) if field.type == "Any" else field.column.nullable
            declared = self._type(model, field)
            if is_optional:
                declared += "?"
            declared += field.constraint_list
            lines.append(f"{field.name}: {declared}{default}")
        return "\n    ".join([f"cell type {self._records[model]} {{", *lines]) + "\n}"

    def _default(self, model: SlotModel, field: Field) -> str:
        written = field.column.default
        if written.partition("::")[0].lower() in ("", "null"):
            return ""
        operand = sql.operand(sql.tokenize(written))
        has_literals = field.type not in ("Bytes", "Any") or field.column.type == JSON
        # SQL does not check a default until it is used.
        with suppress(TypeMismatch, KeyError, InvalidOperation):
            if operand and not operand.column and has_literals:
                constant = operand.literal
                if field.scale is not None:
                    unit = Decimal(1).scaleb(-field.scale)
                    constant = f"{Decimal(constant).quantize(unit, context=_SQL_ROUNDING):f}"
                value = field.value_of(constant, field.constraint_list)
                return f" = {self._value(model, field, value)}"
        self._computed[model].append(field)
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
        for counter in self._counters:
            yield f"        {counter.slot}: {COUNTER_TYPE} [persistent]"
        yield "    }"
        for model in self._models:
            for name, rule in model.rules.items():
                yield f'\n    rule "{name}" {rule}'
        for counter in self._counters:
            yield counter_handler(counter, self._models[0].variable("value"))
        for model, fields in self._computed.items():
            if handler := defaults_handler(model.table, fields, self._counters):
                yield handler
        logins = map(_django_login, self._models if is_django else ())
        yield next(filter(None, logins), _HOME)
        yield "}"


def _listed(database: Database, has_enums: bool) -> list[str]:
    tables = [*database.tables.values(), *database.counters]
    omissions = [*database.omissions, *(*table.omissions for table in tables)]
    if any(is_generated_key(x, column) for x in tables for column in x.columns.values()):
        omissions.append(Omission(Impact.DETAIL, _IDS))
    if has_enums:
        omissions.append(Omission(Impact.DETAIL, _VARIANTS))
    return list(dict.fromkeys(omission.text for omission in sorted(omissions)))


def _django_login(model: SlotModel) -> str:
    """Return the handlers for a session if this is Django's table of users, or else ""."""
    types, slot = {field.name: field.type for field in model.fields.values()}, model.table.slot
    key = [part.name for part in model.key]
    folded = {name for name in types if f"unique(lowercase({name}))" in model.properties}
    unique = [
        name
        for name in ("username", "email", *types)
        if types.get(name) == "String"
        and (f"unique({name})" in model.properties or key == [name] or name in folded)
    ]
    if not (unique and types.get("password") == "String" and "last_login" in types):
        return ""
    roles = (
        f'\n        if row?.{flag} ?? false {{ roles = push(roles, "{role}") }}'
        for flag, role in _DJANGO_ROLES.items()
        if types.get(flag) == "Bool"
    )
    name = unique[0]
    is_same = (
        f"lowercase(u.{name}) == lowercase({name})" if name in folded else f"u.{name} == {name}"
    )
    return _LOGIN.format(
        name=name,
        lookup=f"{slot}.values |> filter(u => {is_same}) |> first()",
        user=f"row?.{name} ?? {name}" if name in folded else name,
        is_active=" && (row?.is_active ?? false)" if types.get("is_active") == "Bool" else "",
        roles="".join(roles),
    )
