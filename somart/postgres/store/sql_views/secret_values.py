"""The SQL by which the views replace secrets with null, as `values/masking.py` masks them.

    {"name": "Ann", "reset": {"token": "4f9a"}}   →   {"name": "Ann", "reset": {"token": null}}

Only PL/pgSQL can recurse into a value, so a regular expression first tells whether that is needed.
"""

import json
import re
from collections.abc import Mapping

from psycopg.sql import Literal

from ....core.base.secret_text import (
    CAMEL_CASE_SECRET,
    PASSWORD_HASH_FORM,
    SECRET_NAME_FORMS,
    is_secret_name,
)
from ....core.model.stored_types import StoredField, StoredTypes, TypeName
from ....core.values.masking import SECRET_NUMBER_FORM
from .view_keys import SCHEMA


def _string(text: str) -> str:
    return Literal(text).as_string()


_NAME = "|".join(SECRET_NAME_FORMS)
_ANY_CASE = f"{_NAME}|{CAMEL_CASE_SECRET}"
_WORD = re.sub(r"\(\?<?![^()]*\)|[$^]", "", _ANY_CASE)
"""What each secret's name contains. Without lookarounds and anchors, it is found much faster."""
_KEY = "(?:" + _ANY_CASE.replace("^", '"').replace("$", r'(?=\\*")') + r')[^"]*" *:'
"""Matches a key with a secret's name in JSON, also if that is inside a string."""
_ENCODED_HASH = '"(?:J[DGH]|c2NyeXB0|cGJrZGYy)'
"""Matches Bytes that start like a password hash, in Base64."""

SECRET_FUNCTIONS = f"""
-- `name` is that of the item. `names` has the names by which to judge some keys, at any depth, and
-- `own` those of the item's own keys.
create or replace function {SCHEMA}._without_secrets(
    item jsonb, name text, in_secret boolean, names jsonb, own jsonb
) returns jsonb language plpgsql immutable as $$
declare
    is_secret boolean := in_secret
        or name ~* {_string(_NAME)} or name ~ {_string(CAMEL_CASE_SECRET)};
    string text;
begin
    if jsonb_typeof(item) = 'object' and item <> '{{}}' then
        return (select jsonb_object_agg(key, {SCHEMA}._without_secrets(
            value, coalesce(own ->> key, names ->> key, key), is_secret, names, null
        )) from jsonb_each(item));
    elsif jsonb_typeof(item) = 'array' then
        return to_jsonb(array(select {SCHEMA}._without_secrets(e, name, is_secret, names, null)
            from jsonb_array_elements(item) e));
    elsif jsonb_typeof(item) = 'number' and name ~* {_string(SECRET_NUMBER_FORM)} then
        return 'null';
    elsif jsonb_typeof(item) = 'string' then
        string := item #>> '{{}}';
        if is_secret or string ~ {_string(PASSWORD_HASH_FORM)}
            or (string ~ '^[[:space:]]*[[{{]' and string ~* {_string(_KEY)})
            or encode({SCHEMA}._bytes(item), 'escape') ~ {_string(f"^{PASSWORD_HASH_FORM}")}
        then
            return 'null';
        end if;
    end if;
    return item;
end $$;

-- A value that is too deep to search is null.
create or replace function {SCHEMA}._masked(item jsonb, name text, names jsonb, own jsonb)
returns jsonb language plpgsql immutable as $$
begin
    return {SCHEMA}._without_secrets(item, name, false, names, own);
exception when program_limit_exceeded then
    return null;
end $$;
"""


def is_secret(field: StoredField, row: TypeName, types: StoredTypes) -> bool:
    """Return whether the name of a row's field makes it a secret. An amount or a time is none."""
    is_plain = field.declared.name in ("Decimal", "Date", "DateTime")
    is_exempt = is_plain or field.name in types.options(row.name).not_secret
    return is_secret_name(field.name) and not is_exempt


def masked_value(parsed: str, slot: str, row: TypeName, types: StoredTypes) -> str:
    """Return a subquery like `parsed`, whose `item` has null for each secret."""
    record = types.records.get(row.name)
    parts = (*types.parts(inner.name) for inner in types.reachable(row))
    renamed = (field for part in parts for field in part.fields if field.stored != field.name)
    names = {field.stored: field.name for field in renamed if is_secret_name(field.name)}
    fields = record.fields if record else ()
    exempt = (field for field in fields if not is_secret(field, row, types))
    own = {x.stored: "" for x in exempt if is_secret_name(x.name) or is_secret_name(x.stored)}
    name = slot if record is None and row.name != "Decimal" else ""
    masked = f"{SCHEMA}._masked(item, {_string(name)}, {_json(names)}, {_json(own)})"
    if not (names or is_secret_name(name)):
        hashes = _string(f"{PASSWORD_HASH_FORM}|{_ENCODED_HASH}")
        masked = f"""case when shown ~ {hashes}
            or (shown ~* {_string(_WORD)} and shown ~* {_string(_KEY)})
            then {masked} else item end"""
    return f"""(select {masked} from (select item, item::text from {parsed} offset 0)
        unmasked(item, shown) offset 0) parsed(item)"""


def _json(names: Mapping[str, str]) -> str:
    return f"{_string(json.dumps(names))}::jsonb"
