"""The SQL of the read-only views of slots and state machines.

No stored value may make a view fail. What PostgreSQL cannot represent is replaced, and a value that
does not fit its column is null there. So is a secret (`secret_values.py`).
"""

from collections.abc import Container, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import NamedTuple

from psycopg.sql import Identifier, Literal

from ....core.backends.history.history_rows import HISTORY
from ....core.model.stored_types import StoredField, StoredTypes, TypeName
from ....core.storage.value_codec import decode
from ....core.values.json_codec import to_json
from ....core.values.masking import mask
from ....core.values.scalars import SCALARS
from ..layout.schema import VISIBLE
from .ordinary_values import cast_string, parsed_value
from .secret_values import SECRET_FUNCTIONS, is_secret, masked_value
from .view_keys import KEY, KEY_FUNCTIONS, SCHEMA, component, is_tuple
lazy from ....core.txn.owner import SlotSpec
lazy from ....core.txn.program import ProgramSpec
lazy from ..layout.table import PostgresTable

_NAME_BYTES = 63

FUNCTIONS = rf"""
-- Converts UTF-8 to the database's encoding, with ? for each character that this lacks.
create or replace function {SCHEMA}._converted(stored bytea) returns text
language plpgsql stable as $$
declare
    half int := length(stored) / 2;
begin
    return convert_from(stored, 'UTF8');
exception when untranslatable_character then
    while half < length(stored) and get_byte(stored, half) & 192 = 128 loop
        half := half + 1;
    end loop;
    if half = length(stored) then
        half := half - 1;
        while get_byte(stored, half) & 192 = 128 loop
            half := half - 1;
        end loop;
    end if;
    if half = 0 then
        return '?';
    end if;
    return {SCHEMA}._converted(substr(stored, 1, half))
        || {SCHEMA}._converted(substr(stored, half + 1));
end $$;

-- A string, with U+FFFD for NUL.
create or replace function {SCHEMA}._text(stored bytea) returns text language sql stable
return case when getdatabaseencoding() = 'UTF8' and position('\x00'::bytea in stored) = 0
then convert_from(stored, 'UTF8') else {SCHEMA}._converted(decode(
    replace(replace(encode(stored, 'escape'), '\\', '\134'), '\000', '\357\277\275'), 'escape'
)) end;

-- Null for 0, and at most the last time that PostgreSQL can represent.
create or replace function {SCHEMA}._time(milliseconds bigint) returns timestamptz
language sql immutable return to_timestamp(nullif(least(milliseconds, 9e15), 0) / 1000);

-- Replaces the storage encoding of variants, Bytes, markup and Maps with reserved keys.
create or replace function {SCHEMA}._plain(item jsonb) returns jsonb
language plpgsql immutable as $$
declare
    fields jsonb := item -> '__fields__';
    named jsonb := jsonb_build_object('_type', item -> '__name__');
begin
    if jsonb_typeof(item) = 'array' then
        return to_jsonb(array(select {SCHEMA}._plain(e) from jsonb_array_elements(item) e));
    elsif jsonb_typeof(item) <> 'object' or item = '{{}}' then
        return item;
    elsif item ? '__map__' then
        return (select jsonb_object_agg(e ->> 0, {SCHEMA}._plain(e -> 1))
            from jsonb_array_elements(item -> '__map__') e);
    elsif not item ? '__variant__' then
        return (select jsonb_object_agg(key, {SCHEMA}._plain(value)) from jsonb_each(item));
    elsif item ->> '__variant__' like '%/%' then
        return fields -> 0;
    elsif item ->> '__kind__' = 'tuple' then
        return named || jsonb_build_object('items', {SCHEMA}._plain(fields));
    elsif item ->> '__kind__' = 'struct' and fields <> '[]' then
        return named || {SCHEMA}._plain(jsonb_build_object('__map__', fields));
    end if;
    return item -> '__name__';
end $$;

-- Makes JSON acceptable: U+FFFD for NUL and lone surrogates, and strings for NaN and infinities.
create or replace function {SCHEMA}._repaired(source text) returns text language sql immutable
return replace(replace(regexp_replace(regexp_replace(
    replace(replace(source, '\\', '\u005c'), '\"', '\u0022'),
    '\\u0000|\\ud[89ab]..(?!\\ud[c-f])|(?<!\\ud[89ab]..)\\ud[c-f]..', '\\ufffd', 'gi'),
    '("[^"]*")|(-?Infinity|NaN)', '\1' || chr(1) || '\2' || chr(1), 'g'),
    chr(1) || chr(1), ''), chr(1), '"');

-- A row's value. With `parses`, a string that holds a JSON object or array is parsed, as by `get`.
create or replace function {SCHEMA}._json(kind text, stored bytea, parses boolean) returns jsonb
language plpgsql stable as $$
declare
    source text := case when kind <> 'sealed' then {SCHEMA}._text(stored) end;
    item jsonb;
begin
    if kind in ('sealed', 'null') then
        return case when kind = 'null' then 'null'::jsonb end;
    elsif kind = 'float' then
        return case when source in ('nan', 'inf', '-inf') then to_jsonb(source::float8)
            else source::jsonb end;
    elsif kind = 'string' and not (parses and source ~ E'^\\s*[[{{]') then
        return to_jsonb(source);
    end if;
    begin
        begin
            item := source::jsonb;
        exception when data_exception then
            item := {SCHEMA}._repaired(source)::jsonb;
        end;
        return case when kind <> 'string' and source ~ '"__(variant|map)__"'
            then {SCHEMA}._plain(item) else item end;
    exception when data_exception or program_limit_exceeded then
        return to_jsonb(source);
    end;
end $$;

create or replace function {SCHEMA}._string(item jsonb) returns text language sql immutable
return case when jsonb_typeof(item) = 'string' then item #>> '{{}}' end;

create or replace function {SCHEMA}._bool(item jsonb) returns boolean language sql immutable
return case when jsonb_typeof(item) = 'boolean' then item::boolean end;

create or replace function {SCHEMA}._int(item jsonb) returns numeric language sql immutable
return case when jsonb_typeof(item) <> 'number' then null
    when item::numeric = trunc(item::numeric) then trunc(item::numeric) end;

create or replace function {SCHEMA}._float(item jsonb) returns float8 language sql immutable
return case when item in ('"NaN"', '"Infinity"', '"-Infinity"') then (item #>> '{{}}')::float8
    when jsonb_typeof(item) <> 'number' then null
    when item = '0' or abs(item::numeric) between 5e-324 and 1.7976931348623157e308
    then item::float8 end;

create or replace function {SCHEMA}._bytes(item jsonb) returns bytea language sql immutable
return case when jsonb_typeof(item) = 'string' and length(item #>> '{{}}') % 4 = 0
    and item #>> '{{}}' ~ '^[A-Za-z0-9+/]*={{0,2}}$' then decode(item #>> '{{}}', 'base64') end;
"""

_PARSED = {
    "Decimal": r"-?[0-9]+([.][0-9]+)?([eE][+-]?[0-9]+)?",
    "Date": r"[0-9]{4}-[0-9]{2}-[0-9]{2}",
    "DateTime": r"[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9]{2}:[0-9]{2})",
}
"""The strings that PostgreSQL may cast. It would also accept words such as `now`."""

FUNCTIONS += KEY_FUNCTIONS + SECRET_FUNCTIONS
FUNCTIONS += "".join(
    f"""
create or replace function {SCHEMA}._{name.lower()}(item jsonb) returns {SCALARS[name].sql_type}
language plpgsql immutable as $$
begin
    return case when item #>> '{{}}' ~ '^{pattern}$'
        then (item #>> '{{}}')::{SCALARS[name].sql_type} end;
exception when data_exception then
    return null;
end $$;
"""
    for name, pattern in _PARSED.items()
)

_UNEXPIRED = "(expires = 0 or expires > extract(epoch from statement_timestamp()) * 1000)"
_POSITION = "('x' || encode(key, 'hex'))::bit(64)::bigint"


class ViewSelect(NamedTuple):
    """The expression of each column, and the rest of a `select`."""

    columns: Mapping[str, str]
    source: str

    def sql(self, first: Sequence[str] = ()) -> str:
        """Return the statement. Those of the columns `first` that it has come first."""
        names = dict.fromkeys([*(name for name in first if name in self.columns), *self.columns])
        listed = (f"{self.columns[name]} as {Identifier(name).as_string()}" for name in names)
        return f"select {', '.join(listed)} {self.source}"


class View(NamedTuple):
    """The view of the table `table`. `name` is the name that it gets if that is free."""

    table: str
    name: str
    query: ViewSelect


def views_of(spec: ProgramSpec, tables: Mapping[str, PostgresTable]) -> list[View]:
    """Return the views of the program's tables in the database, by their priority for a name."""
    main, derived = [], []
    for cell in spec.all_cells:
        prefix = cell.soma_path.replace(".", "_")
        for slot in cell.soma_slots.values():
            name, base = f"{prefix}_{slot.name}".lower(), slot.table
            if (table := tables.get(base)) is not None:
                log = tables[f"{base}#log"]
                main.append(View(base, name, _slot_query(table, slot, spec.types)))
                query = _slot_query(log, slot, spec.types)
                derived.append(View(log.name, f"{name}_log", query))
        for machine in cell.soma_machines.values():
            name, base = f"{prefix}_{machine.name}".lower(), machine.table
            renamed = machine.stored_states
            if (table := tables.get(base)) is not None:
                main.append(View(base, name, _state_query(table, renamed)))
            if (table := tables.get(base + HISTORY)) is not None:
                derived.append(View(table.name, f"{name}_history", _history_query(table, renamed)))
    return main + derived


def free_name(wanted: str, source: str, taken: Container[str]) -> str:
    """Return `wanted` if it fits and is free, and otherwise its start with a digest of `source`."""
    if len(wanted.encode()) <= _NAME_BYTES and wanted not in taken:
        return wanted
    suffix = f"_{sha256(source.encode()).hexdigest()[:8]}"
    return wanted.encode()[: _NAME_BYTES - len(suffix)].decode(errors="ignore") + suffix


def _select(
    table: PostgresTable, columns: Mapping[str, str], lateral: str, where: str
) -> ViewSelect:
    """Return a query. A view with a second source is not updatable, so it always has one."""
    condition = f"table_id = {table.id} and {_UNEXPIRED} and {where}"
    return ViewSelect(columns, f"from soma.rows, lateral {lateral} where {condition}")


def _slot_query(table: PostgresTable, slot: SlotSpec, types: StoredTypes) -> ViewSelect:
    declared = slot.declared
    row, where = declared.row, VISIBLE
    columns = {"position": _POSITION} if table.log else {"key": _key(declared.key, types)}
    if table.rules.timed:
        columns["written_at"] = f"{SCHEMA}._time(written)"
    if table.rules.ttl is not None:
        columns["expires_at"] = f"{SCHEMA}._time(expires)"
    if not table.rules.encrypted:
        for name, sql in _value_columns(row, types):
            wanted = f"field_{name}" if name in columns else name
            columns[free_name(wanted, name, columns)] = sql
    if not (table.log or declared.key.name):
        where += f" and {is_tuple(declared.key.args[0].name == 'Int')}"
        for number, part in enumerate(declared.key.args, 1):
            name = f"key_{number}"
            columns[free_name(name, name, columns)] = _key_component(number, part, types)
    value = masked_value(parsed_value(row, types), slot.name, row, types)
    return _select(table, columns, value, where)


def _key(declared: TypeName, types: StoredTypes) -> str:
    """Return the expression of a key. An enum has the same name there as in other columns."""
    named = types.is_enum(declared.name) and _typed(f"to_jsonb({KEY})", declared, types)
    return f"coalesce({named}, {KEY})" if named else KEY


def _key_component(number: int, declared: TypeName, types: StoredTypes) -> str:
    stored = component(number, declared.name == "Int")
    if declared.name in ("Int", "String", "UUID"):  # only this very expression has an index
        return stored
    return _typed(f"to_jsonb({stored})", declared, types) or stored


def _value_columns(row: TypeName, types: StoredTypes) -> Iterator[tuple[str, str]]:
    """Yield the name and the expression of each column of a value."""
    if row.name not in types.records:
        if typed := _typed("item", row, types):
            yield "json", "item"
        yield "value", typed or "item"
        return
    yield "json", "item"
    for field in types.records[row.name].fields:
        item = f"item -> {Literal(field.stored).as_string()}"
        if field.default is not None and _shows_default(field, row, types):
            default = Literal(to_json(decode(*field.default))).as_string()
            stored = item if field.declared.optional else f"nullif({item}, 'null')"
            item = f"coalesce({stored}, {default}::jsonb)"
        yield field.name, _typed(item, field.declared, types) or f"nullif({item}, 'null')"


def _shows_default(field: StoredField, row: TypeName, types: StoredTypes) -> bool:
    """Return whether a field's null can stand for its default, and not for a secret."""
    default = field.default and decode(*field.default)
    return not is_secret(field, row, types) or bool(mask(default, field.name) == default)


def _typed(item: str, declared: TypeName, types: StoredTypes) -> str | None:
    """Return an expression of the SQL type for a scalar or an enum, and None for other types."""
    string = f"{SCHEMA}._string({item})"
    if scalar := types.scalar(declared):
        general = f"{SCHEMA}._{scalar.name.lower()}({item})"
        if scalar.name in _PARSED:
            return cast_string(f"({item} #>> '{{}}')", scalar, general)
        return string if scalar.sql_type == "text" else general
    if not types.is_enum(declared.name) or any(part.fields for part in types.parts(declared.name)):
        return None
    cases = "".join(
        f" when {Literal(stored).as_string()} then {Literal(variant.wire_name).as_string()}"
        for stored, variant in types.sums[declared.name].by_string.items()
    )
    return f"case {string}{cases} end" if cases else None


def _current_state(stored: str, renamed: Mapping[str, str]) -> str:
    """Return an expression for the current name of a stored state."""
    cases = (Literal(name).as_string() for new, old in renamed.items() for name in (old, new))
    listed = "".join(f" when {old} then {new}" for old, new in zip(cases, cases, strict=True))
    return f"case {stored}{listed} else {stored} end" if renamed else stored


def _state_query(table: PostgresTable, renamed: Mapping[str, str]) -> ViewSelect:
    state = _current_state("state", renamed)
    columns = {"id": KEY, "state": state, "since": f"{SCHEMA}._time(written)"}
    return _select(table, columns, f"(select {SCHEMA}._text(value)) parsed(state)", "true")


def _history_query(table: PostgresTable, renamed: Mapping[str, str]) -> ViewSelect:
    columns = {
        "id": KEY,
        "position": "position",
        "at": f"{SCHEMA}._time(split_part(line, chr(9), 1)::bigint)",
    }
    for number, name in enumerate(("state", "handler", "caller", "node"), 2):
        columns[name] = f"nullif(split_part(line, chr(9), {number}), '')"
    columns["state"] = _current_state(columns["state"], renamed)
    lines = f"string_to_table({SCHEMA}._text(value), chr(10)) with ordinality lines(line, position)"
    return _select(table, columns, lines, r"line ~ '^[0-9]{1,18}\t'")
