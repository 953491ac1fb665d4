"""The SQL by which the views show keys, and the indexes by which they find them.

PostgreSQL cannot invert a function, so the primary key of `soma.rows` is of no use for a condition
on a view's `key`. The indexes have the very expressions that the views show.
"""

from ....core.values.slot_keys import ESCAPE

SCHEMA = "soma_views"

_ESCAPE = ESCAPE.encode()

KEY_FUNCTIONS = rf"""
-- Indexes store the results of these functions, so another result needs another name. Every insert
-- calls them, so they never fail, and in UTF8 they need no privilege on this schema. Each session
-- parses their bodies anew, so only an E'' string has the same backslashes under all settings.
create or replace function {SCHEMA}._key(stored bytea) returns text
language plpgsql immutable strict as $$
begin
    if substr(stored, 1, {len(_ESCAPE)}) = decode('{_ESCAPE.hex()}', 'hex') then
        stored := substr(stored, {len(_ESCAPE) + 1});
    elsif length(stored) = 8 and encode(stored, 'hex') ~ '^00(..)*[89a-f]' then
        -- The number of a log's record is not UTF-8. Equal results would slow down a hash index.
        return encode(stored, 'escape');
    end if;
    if getdatabaseencoding() <> 'UTF8' then
        return {SCHEMA}._text(stored);
    elsif position(decode('00', 'hex') in stored) > 0 then
        stored := decode(replace(replace(
            encode(stored, 'escape'), E'\\\\', E'\\134'), E'\\000', E'\\357\\277\\275'), 'escape');
    end if;
    return convert_from(stored, 'UTF8');
end $$;

-- A component of a tuple key (`tuple_keys.py`), or null if it has another type or does not fit.
create or replace function {SCHEMA}._key_int(key text, number int) returns bigint
language plpgsql immutable strict as $$
declare
    part text collate "C" := split_part(substr(key, 2), ' ', number);
    exact numeric;
begin
    if part ~ '^[a-z][0-9]+$' then
        exact := substr(part, 2)::numeric;
    elsif part ~ '^[A-Z][0-9]+$' then
        exact := -translate(substr(part, 2), '0123456789', '9876543210')::numeric;
    end if;
    return case when exact between -9223372036854775808 and 9223372036854775807 then exact end;
end $$;

create or replace function {SCHEMA}._key_string(key text, number int) returns text
language plpgsql immutable strict as $$
declare
    part text collate "C" := split_part(substr(key, 2), ' ', number);
begin
    if left(part, 1) <> '''' then
        return null;
    end if;
    part := substr(part, 2);
    if strpos(part, '!') > 0 then
        if getdatabaseencoding() = 'UTF8' then
            part := replace(part, '!@', chr(65533));
        end if;
        part := replace(part, '!@', '?');
        for code in 1 .. 33 loop
            part := replace(part, '!' || chr(code + 64), chr(code));
        end loop;
    elsif length(part) = 29 then
        part := regexp_replace(
            part, '^([0-9]{{4}}-..-..T..:..:..[.][0-9]{{3}})Z([0-9]{{3}}00)$', E'\\1\\2Z');
    end if;
    return part;
end $$;
"""

KEY = f"{SCHEMA}._key(key)"


def component(number: int, is_int: bool) -> str:
    """Return the expression for a component of a tuple key, counted from 1.

    An Int is a `bigint`, because no comparison of `numeric` passes a view's security barrier.
    """
    return f"{SCHEMA}._key_{'int' if is_int else 'string'}({KEY}, {number})"


def is_tuple(starts_with_int: bool) -> str:
    """Return the condition for the tuple keys with a first component of one type.

    The planner expects nearly all rows to pass a `<>`, as those of such a slot do. No statement of
    a node implies the condition, so none can choose these indexes in place of the primary key.
    """
    if starts_with_int:
        return r"position('\x28'::bytea in substr(key, 1, 1)) <> 0 and substr(key, 2, 1) <> '\x27'"
    return r"position('\x2827'::bytea in substr(key, 1, 2)) <> 0"


def _tuple_index(starts_with_int: bool) -> str:
    columns = (component(1, starts_with_int), component(2, True), component(2, False))
    return f"(table_id, {', '.join(columns)}) where {is_tuple(starts_with_int)}"


INDEXES = {
    "rows_view_key": f"using hash ({KEY})",
    "rows_view_int_tuple": _tuple_index(True),
    "rows_view_string_tuple": _tuple_index(False),
}
"""The definitions of the indexes on `soma.rows`, by their names."""
