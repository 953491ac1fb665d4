"""Schema revisions 3, 4 and 6: index entries, and ranges as parameters (design/storage.md).

A node sends the entries of the indexes that it knows with its commit. For any other write, such as
a manual one, the server replaces the row's entries by a *pending* entry. Reads return the
pending rows too, until a node has indexed them.
"""

from .schema import PLANS, VISIBLE

MAINTAINED = "set_config('soma.indexed', 'on', true) = 'on'"
"""A true condition, which tells the trigger that this transaction maintains the indexes."""

TRIGGER = """
do $$ begin
    set local lock_timeout = '200ms';
    if not soma.has_trigger() then
        create trigger unindexed after insert or delete or update of version, key, value
            on soma.rows for each row
            when (current_setting('soma.indexed', true) is distinct from 'on')
            execute function soma.on_write();
    end if;
exception when lock_not_available or duplicate_object then
    null;
end $$
"""
"""A prepared transaction can hold the lock for long. Until this succeeds, no index is added."""

_WRITES = rf"""
-- `id` is a hash of the format, the table's name and `definition`. The index covers the rows before
-- `next_key`, or all if that is null. Its first column may be a state from the table `machine_id`.
create table soma.indexes (
    id bytea primary key,
    table_id int not null,
    definition text not null,
    machine_id int,
    initial bytea,
    next_key bytea,
    retired boolean not null default false,
    used timestamptz not null default now()
);

-- Both columns start with the 8 bytes of the index's id. In `owner`, the row's key follows.
create table soma.entries (entry bytea primary key, owner bytea not null)
    with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_insert_scale_factor = 0.02);
create index on soma.entries (owner);

create function soma.has_trigger() returns boolean language plpgsql as $$
begin
    return exists (
        select from pg_trigger where tgrelid = 'soma.rows'::regclass and tgname = 'unindexed'
    );
end $$;

-- Returns false if that is not possible now. The locks wait for the commits that do not see it.
create function soma.add_index(locks bigint[], new_id bytea, of_table int, declared text,
    machine int, initial_state bytea) returns boolean language plpgsql {PLANS} as $$
begin
    if not soma.has_trigger() then
        return false;
    end if;
    perform soma.lock(locks, array_fill(true, array[cardinality(locks)]));
    insert into soma.indexes values (new_id, of_table, declared, machine, initial_state,
        (select ''::bytea from soma.rows where table_id = of_table order by key limit 1)
    ) on conflict do nothing;
    return true;
exception when lock_not_available then
    return false;
end $$;

-- Replaces the first column of an entry by the current state of its entity.
create function soma.with_state(i soma.indexes, entry bytea, owner bytea) returns bytea
language plpgsql stable as $$
begin
    return case when get_byte(entry, 8) < 2 then entry else substr(entry, 1, 9) || coalesce(
        (select value from soma.rows where table_id = i.machine_id and key = substr(owner, 9)),
        i.initial
    ) || substr(entry, 8 + position('\x00'::bytea in substr(entry, 9))) end;
end $$;

-- Follows written states, and makes written rows pending in the indexes that are not `known`.
create function soma.note_writes(table_ids int[], keys bytea[], known bytea[]) returns void
language plpgsql {PLANS} as $$
declare
    i soma.indexes;
    owners bytea[];
begin
    for i in select * from soma.indexes where not retired
        and (machine_id = any(table_ids) or id <> all(known) and table_id = any(table_ids))
    loop
        if i.id <> all(known) then
            owners := array(
                select distinct i.id || k from unnest(table_ids, keys) w(t, k) where t = i.table_id
            );
            delete from soma.entries where owner = any(owners);
            insert into soma.entries select i.id || '\x00fe'::bytea || substr(o, 9), o
                from unnest(owners) o where (
                    select true from soma.rows where table_id = i.table_id and key = substr(o, 9)
                );
        end if;
        update soma.entries set entry = soma.with_state(i, entry, owner) where owner = any(array(
            select i.id || k from unnest(table_ids, keys) w(t, k) where t = i.machine_id
        ));
    end loop;
end $$;

-- Indexes the rows of a batch if soma.commit has applied it, and returns that function's result.
create function soma.indexed(outdated int[], table_ids int[], keys bytea[], known bytea[],
    cleared bytea[], owners bytea[], added bytea[]) returns int[] language plpgsql as $$
begin
    if cardinality(outdated) = 0 then
        perform soma.note_writes(table_ids, keys, known);
        if cardinality(cleared) + cardinality(added) > 0 then
            perform soma.write_entries(cleared, owners, added);
        end if;
    end if;
    return outdated;
end $$;
"""

_RESULT = "key bytea, version bigint, kind text, value bytea, written bigint, expires bigint"
NO_VALUE = "null::text, null::bytea, 0::bigint, 0::bigint"
_VALUE = """case when sends then r.kind end, case when sends then r.value end, r.written,
    r.expires"""
_VERSION = "case when q.form = 'rows' then r.version else 0 end"
_ENTRIES = """soma.entries e, lateral (
        select * from soma.rows where table_id = q.table_id and key = substr(e.owner, 9) limit 1
    ) r where e.entry >= low and e.entry < high and r.expires not between 1 and q.now"""
_COUNT = f"""case when q.now = 0
    then (select count(*) from soma.entries where entry >= low and entry < high)
    else (select count(*) from {_ENTRIES}) end"""


def _each_way(query: str) -> str:
    """Return a statement with a plan for each direction, which `{}` in the query stands for."""
    backwards, forwards = query.format("desc"), query.format("asc")
    return f"if q.backwards then return query {backwards}; else return query {forwards}; end if;"


_KEY_PAGE = _each_way(f"""select key, {_VERSION}, {_VALUE} from soma.rows r
    where table_id = q.table_id and key >= q.low and key < q.high and {VISIBLE}
    and r.expires not between 1 and q.now order by key {{}} limit q.most""")
_PAGE = f"from {_ENTRIES} order by e.entry {{}} limit q.most"
_ENTRY_PAGE = _each_way(f"select substr(e.entry, 9), {_VERSION}, {_VALUE} {_PAGE}")
_STATES = _each_way(rf"""select '\xff'::bytea || r.key, r.version, {_VALUE}
    from (select r.key {_PAGE}) p,
    lateral (select * from soma.rows where table_id = machine and key = p.key limit 1) r""")

_IS_PLAIN = r"""q := case when queries[n] like '(%' then queries[n]::soma.range end;
        if q.form in ('rows', 'count') and q.index_id not in ('', plain) then
            plain := coalesce((
                select id from soma.indexes
                where id = q.index_id and next_key is null and not retired and machine_id is null
                and (
                    select true from soma.entries where entry >= q.index_id
                    and entry < q.index_id || '\x02'::bytea order by entry limit 1
                ) is null
            ), '');
        end if;
        low := q.index_id || q.low;
        high := q.index_id || q.high;
        form := case when q.index_id = plain and plain <> '' and q.now = 0 and not q.backwards
            then q.form end;"""
"""A join sends many small ranges of one index. If that is *plain* (complete, and without states,
markers or pending rows), this sets `form`, and a range takes one statement instead of six."""
_PLAIN_VARIABLES = "q soma.range; plain bytea := ''; low bytea; high bytea; form text;"
_PLAIN_ENTRIES = "from soma.entries where entry >= low and entry < high"
_PLAIN_PAGE = _PAGE.format("asc")
_DIGEST = "sha256(coalesce(string_agg(sha256(key) || int8send(version), null), ''))"

_READS = rf"""
-- See `Request` in ranges.py.
create type soma.range as (form text, table_id int, now bigint, low bytea, high bytea, most bigint,
    backwards boolean, index_id bytea, most_pending int);

create function soma.table_range(q soma.range, sends boolean) returns table ({_RESULT})
language plpgsql stable as $$
#variable_conflict use_column
begin
    if q.form = 'count' then
        return query select ''::bytea,
            (select coalesce(sum(rows), 0)::bigint from soma.counts where table_id = q.table_id)
            - case when q.now = 0 then 0 else (
                select count(*) from soma.rows
                where table_id = q.table_id and expires > 0 and expires <= q.now and {VISIBLE}
            ) end, {NO_VALUE};
    else
        sends := sends and q.form = 'rows';
        {_KEY_PAGE}
    end if;
end $$;

-- The first byte of a result's key says what it is: 0 a pending row, 1 a marker, 255 the state of
-- one of the rows. Other results are matches. The key 254 means that the index is incomplete.
create function soma.index_range(q soma.range, sends boolean) returns table ({_RESULT})
language plpgsql stable as $$
#variable_conflict use_column
declare
    low bytea := q.index_id;
    high bytea;
    head bytea;
    machine int;
    pending soma.range := q;
begin
    select machine_id into machine from soma.indexes
        where id = q.index_id and next_key is null and not retired;
    if not found then
        return query select '\xfe'::bytea, 0::bigint, {NO_VALUE};
        return;
    end if;
    while q.most_pending > 0 loop
        select substr(entry, 1, length(entry) - length(owner) + 7) into head from soma.entries
            where entry >= low and entry < q.index_id || '\x02'::bytea order by entry limit 1;
        exit when not found;
        if get_byte(head, 8) = 0 then
            pending := ('rows', q.table_id, q.now, '\x00'::bytea, '\x01'::bytea, q.most_pending,
                false, q.index_id, 0);
            return query select * from soma.index_range(pending, sends);
        else
            return query select substr(head, 9) || '\xfe'::bytea, 0::bigint, {NO_VALUE};
        end if;
        low := head || '\xff'::bytea;
    end loop;

    low := q.index_id || q.low;
    high := q.index_id || q.high;
    sends := sends and q.form = 'rows';
    if q.form = 'count' then
        return query select ''::bytea, {_COUNT}, {NO_VALUE};
    elsif q.form in ('rows', 'keys') then
        {_ENTRY_PAGE}
        if machine is not null and q.form = 'rows' then
            {_STATES}
        end if;
    elsif q.form = 'distinct' and q.now = 0 then
        return query with recursive found(first, beyond) as (
            select null::bytea, low union all
            select e.entry, substr(e.entry, 1, length(e.entry) - length(owner) + 7) || '\xff'::bytea
            from found, lateral (
                select * from soma.entries where entry >= beyond and entry < high
                order by entry limit 1
            ) e
        ) select substr(first, 9), 1::bigint, {NO_VALUE} from found offset 1 limit q.most;
    else
        for n in 1 .. least(q.most, 2e9)::int loop
            select e.entry, substr(e.entry, 1, length(e.entry) - length(r.key) - 1) || '\xff'::bytea
                into low, high from {_ENTRIES} order by e.entry limit 1;
            exit when not found;
            return query select substr(low, 9),
                case when q.form = 'groups' then {_COUNT} else 1 end, {NO_VALUE};
            low := high;
            high := q.index_id || q.high;
        end loop;
    end if;
end $$;

-- A query is a soma.range or, for rare reads, SQL. Values are omitted unless it `sends` them.
create function soma.query(request text, sends boolean) returns table ({_RESULT})
language plpgsql stable as $$
begin
    if request not like '(%' then
        return query execute request;
    elsif (request::soma.range).index_id = '' then
        return query select * from soma.table_range(request::soma.range, sends);
    else
        return query select * from soma.index_range(request::soma.range, sends);
    end if;
end $$;

-- Returns rows by key and the results of queries, all from one snapshot. `item` counts the keys
-- from 1 upwards, and the queries from -1 downwards.
create or replace function soma.read(table_ids int[], keys bytea[], queries text[])
returns table (item int, {_RESULT}) language plpgsql stable {PLANS} as $$
#variable_conflict use_column
declare
    {_PLAIN_VARIABLES}
begin
    perform soma.require_primary();
    return query
        select w.n::int, null::bytea, r.* from unnest(table_ids, keys) with ordinality w(t, k, n),
        lateral (
            select r.version, r.kind, r.value, r.written, r.expires from soma.rows r
            where r.table_id = w.t and r.key = w.k limit 1
        ) r;
    for n in 1 .. cardinality(queries) loop
        {_IS_PLAIN}
        if form = 'count' then
            return query select -n, ''::bytea, count(*), {NO_VALUE} {_PLAIN_ENTRIES};
        elsif form = 'rows' then
            return query select -n, substr(e.entry, 9), r.version, r.kind, r.value, r.written,
                r.expires {_PLAIN_PAGE};
        else
            return query select -n, * from soma.query(queries[n], true);
        end if;
    end loop;
end $$;
"""

REVISION_3 = _WRITES + _READS

VALIDATION = rf"""
-- Returns whether an index is complete, and has no pending rows and only the `known` markers.
create or replace function soma.has_only(index_id bytea, known bytea) returns boolean
language plpgsql stable as $$
declare
    low bytea := index_id;
    head bytea;
begin
    loop
        select substr(entry, 1, length(entry) - length(owner) + 7) into head from soma.entries
            where entry >= low and entry < index_id || '\x02'::bytea order by entry limit 1;
        exit when not found;
        if get_byte(head, 8) = 0
            or position(('<' || encode(substr(head, 9), 'hex') || '>')::bytea in known) = 0
        then
            return false;
        end if;
        low := head || '\xff'::bytea;
    end loop;
    return exists (
        select from soma.indexes where id = index_id and next_key is null and not retired
    );
end $$;

-- The forms `markers`, `entries` and `size` are those of `CachedRead.checks`.
-- Returns the reads whose result has changed, numbered as by soma.read.
create or replace function soma.outdated(
    table_ids int[], keys bytea[], versions bigint[], queries text[], digests bytea[]
) returns int[] language plpgsql stable {PLANS} as $$
declare
    outdated int[];
    digest bytea;
    {_PLAIN_VARIABLES}
begin
    perform soma.require_primary();
    outdated := array(
        select w.n from unnest(table_ids, keys, versions) with ordinality w(t, k, v, n)
        where w.v <> coalesce(
            (select r.version from soma.rows r where r.table_id = w.t and r.key = w.k), 0
        )
    );
    for n in 1 .. cardinality(queries) loop
        {_IS_PLAIN}
        if q.form = 'markers' then
            digest := case when soma.has_only(q.index_id, digests[n]) then digests[n] else '?' end;
        elsif q.form = 'entries' and q.now = 0 then
            select {_DIGEST} into digest from (
                select substr(entry, 9) as key, 0::bigint as version {_PLAIN_ENTRIES}
                order by entry limit q.most
            ) page;
        elsif q.form = 'entries' then
            select {_DIGEST} into digest
                from (select substr(e.entry, 9) as key, 0::bigint as version {_PLAIN_PAGE}) page;
        elsif form = 'count' or q.form = 'size' then
            select sha256(sha256('') || int8send(count(*))) into digest {_PLAIN_ENTRIES};
        elsif form = 'rows' then
            select {_DIGEST} into digest
                from (select substr(e.entry, 9) as key, r.version {_PLAIN_PAGE}) page;
        else
            select {_DIGEST} into digest from soma.query(queries[n], false);
        end if;
        if digest is distinct from digests[n] then
            outdated := outdated || -n;
        end if;
    end loop;
    return outdated;
end $$;
"""

ROW_DIGEST = "sha256(int8send(written) || kind::bytea || value)"
"""Covers what a row's entries depend on. Its version would not do, as manual SQL may keep that."""

REVISION_6 = rf"""
-- Replaces the entries of the `cleared` owners, and leaves those alone that stay. The planner takes
-- any array for small, so `not in` hashes it, whatever the statistics of the table say.
create or replace function soma.write_entries(cleared bytea[], owners bytea[], added bytea[])
returns void language plpgsql {PLANS} as $$
begin
    select array_agg(case when i.machine_id is null then e else soma.with_state(i, e, o) end),
        array_agg(o) into added, owners
        from unnest(added, owners) w(e, o) join soma.indexes i on i.id = substr(o, 1, 8)
        where not i.retired;
    delete from soma.entries where owner = any(cleared) and entry not in (select unnest(added));
    insert into soma.entries select e, o from (select unnest(added), unnest(owners)) w(e, o)
        where e not in (
            select unnest(array(select entry from soma.entries where owner = any(cleared)))
        );
end $$;

-- Stores the entries that a node has computed for the rows `cleared`, which it read without a lock,
-- and moves the build on to `continues_at`. Returns false and does nothing if the index's own row
-- has changed since: another node was faster, or the build has started again.
create or replace function soma.index_rows(locks bigint[], index_id bytea, index_xmin text,
    continues_at bytea, digests bytea[], cleared bytea[], owners bytea[], added bytea[]
) returns boolean language plpgsql {PLANS} as $$
declare
    of_table int;
    changed bytea[];
begin
    perform soma.lock(locks, array_fill(true, array[cardinality(locks)]));
    -- This keeps manual SQL out. The slot's writers must not wait for a long transaction of that.
    perform set_config('lock_timeout', '200ms', true);
    lock table soma.gate in row exclusive mode;
    select table_id into of_table from soma.indexes
        where id = index_id and xmin::text = index_xmin and not retired;
    if not found then
        return false;
    end if;

    changed := array(select o from unnest(cleared, digests) w(o, d) where d is distinct from (
        select {ROW_DIGEST} from soma.rows where table_id = of_table and key = substr(o, 9)
    ));
    if cardinality(changed) > 0 then
        -- A write of other fields has left its row without entries.
        insert into soma.entries select index_id || '\x00fe'::bytea || substr(o, 9), o
            from unnest(changed) o
            where (select true from soma.rows where table_id = of_table and key = substr(o, 9))
            and (select true from soma.entries where owner = o limit 1) is null;
        cleared := array(select unnest(cleared) except select unnest(changed));
        select array_agg(e), array_agg(o) into added, owners from unnest(added, owners) w(e, o)
            where o not in (select unnest(changed));
    end if;
    perform soma.write_entries(cleared, owners, added);
    update soma.indexes set next_key = continues_at
        where id = index_id and next_key is distinct from continues_at;
    return true;
end $$;
"""
