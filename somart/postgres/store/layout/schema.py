"""The tables and functions in the schema `soma` (design/postgres.md).

Functions keep their plans between calls, which prepared statements cannot behind PgBouncer. Nodes
of different versions share them, so a changed signature or meaning needs a new `FORMAT`.
"""

FORMAT = 1
REVISION = 8
"""Counts the additions within a format. Nodes of an earlier revision ignore them."""

VISIBLE = r"(key < '\x5f5f' or key >= '\x5f60')"
"""The SQL condition for a key that is not reserved, that is, does not begin with `__`."""

TABLES = """
-- `format`, `program`, and `proof`: the base64 of the ciphertext that verifies the encryption key.
create table soma.meta (name text primary key, value text not null);

create table soma.tables (
    id int generated always as identity primary key,
    name text not null unique,
    log boolean not null,
    last_record bigint not null default 0
);

-- `key` is UTF-8, or for a log a record number in 8 bytes. `version` is random and never 0. `kind`
-- and `value` are a type tag and its string in UTF-8. Times are Unix milliseconds, or 0. `uses` and
-- `rank` give the eviction order.
create table soma.rows (
    table_id int not null,
    version bigint not null,
    written bigint not null,
    expires bigint not null,
    uses bigint,
    rank bigint,
    key bytea not null,
    kind text not null,
    value bytea not null,
    primary key (table_id, key)
) with (fillfactor = 80, autovacuum_vacuum_scale_factor = 0.02);
create index on soma.rows (table_id, expires) where expires > 0;
create index on soma.rows (table_id, uses, rank) where rank is not null;

-- A table's rows, without reserved keys, are the sum of its stripes.
create table soma.counts (
    table_id int, stripe int, rows bigint not null, primary key (table_id, stripe)
) with (fillfactor = 50);

-- The highest id of each `next_id` counter that a node has reserved or claimed.
create table soma.counters (name text primary key, last bigint not null);

-- A process's last applied batch. No batch up to `fenced` can be applied any more.
create table soma.committers (
    id bigint primary key,
    fenced bigint not null,
    applied bigint not null,
    used timestamptz not null default now(),
    pinned boolean not null default false
) with (fillfactor = 50);

-- Recent events and changed keys, which the other nodes poll.
create table soma.feed (
    id bigint generated always as identity,
    xid xid8 not null default pg_current_xact_id(),
    at timestamptz not null default clock_timestamp(),
    origin bigint not null,
    changes bytea,
    events bytea
);
create index on soma.feed (xid);

create sequence soma.ranks increment 16777216;
"""

PLANS = """set plan_cache_mode = force_generic_plan set enable_seqscan = off
    set enable_bitmapscan = off set jit = off set max_parallel_workers_per_gather = 0"""
"""Each statement is written for one index, and must use it whatever the statistics say."""

COUNT = """
-- Never waits for a stripe, since a prepared transaction may hold one for long.
create or replace function soma.count(table_ids int[], changes int[]) returns void
language plpgsql as $$
declare
    one record;
begin
    for one in select t, sum(n) as n from unnest(table_ids, changes) w(t, n)
        group by t having sum(n) <> 0
    loop
        update soma.counts set rows = rows + one.n where table_id = one.t and stripe = (
            select stripe from soma.counts where table_id = one.t limit 1 for update skip locked
        );
        if not found then
            insert into soma.counts as c values (one.t, (random() * 2e9)::int, one.n)
                on conflict (table_id, stripe) do update set rows = c.rows + excluded.rows;
        end if;
    end loop;
end $$;
"""

FUNCTIONS = f"""
create function soma.now() returns bigint language sql
return (extract(epoch from clock_timestamp()) * 1000)::bigint;

create function soma.require_primary() returns void language plpgsql stable as $$
begin
    if pg_is_in_recovery() then
        raise read_only_sql_transaction using message = 'the server is a standby';
    end if;
end $$;

-- Takes locks in the given order. The server ends the transaction of a node that stalls with them.
create function soma.lock(locks bigint[], exclusive boolean[]) returns void
language plpgsql as $$
begin
    perform set_config('lock_timeout', '4s', true),
        set_config('idle_in_transaction_session_timeout', '2s', true),
        case when current_setting('synchronous_commit') = 'off'
            then set_config('synchronous_commit', 'on', true) end;
    perform case when e then pg_advisory_xact_lock(l) else pg_advisory_xact_lock_shared(l) end
        from unnest(locks, exclusive) w(l, e);
end $$;

{COUNT}
-- Returns whether a batch was applied, and makes sure that it will not be if it was not. This is a
-- write even then, so that the result is as durable as a commit.
create function soma.fence(committer bigint, number bigint) returns boolean language sql
begin atomic
    select soma.lock('{{}}', '{{}}');
    insert into soma.committers as c (id, fenced, applied) values (committer, number, 0)
        on conflict (id) do update set fenced = greatest(c.fenced, number)
        returning c.applied = number;
end;
"""

INSTANCE = "(select md5(concat(value, xmin, '/', tableoid)) from soma.meta where name = 'instance')"

REVISION_2 = f"""
insert into soma.meta values ('instance', gen_random_uuid()) on conflict do nothing;

-- Identifies this copy of the data. A standby has the same result. A dump or a logical replica has
-- another, because another transaction has written the row there.
create or replace function soma.instance() returns text language plpgsql stable as $$
begin
    return {INSTANCE};
end $$;

-- A process adds its committer after its tables. A physical backup that lacks the committer may
-- therefore lack the tables, or give their ids to others.
create or replace function soma.require_instance(expected text, committer bigint) returns boolean
language plpgsql stable as $$
begin
    if soma.instance() is distinct from expected
        or committer <> 0 and not exists (select from soma.committers where id = committer)
    then
        raise sqlstate 'SM001' using message = 'the database was restored or replaced';
    end if;
    return true;
end $$;
"""

PRIMARY_KEYS = """
do $$ begin
    set local lock_timeout = '200ms';
    if not exists (select from pg_index where indrelid = 'soma.lease'::regclass and indisprimary)
    then
        alter table soma.lease add primary key (term);
        alter table soma.feed add primary key (xid, id);
        drop index if exists soma.feed_xid_idx;
    end if;
exception when lock_not_available or invalid_table_definition or insufficient_privilege then
    null;
end $$
"""
"""A published table needs a primary key. A dump or a prepared transaction can hold the locks for
long, so a node starts without the keys if it must, and its maintenance tries again.
"""

ADVANCE_TABLE_IDS = """
select setval('soma.tables_id_seq', max(id)) from soma.tables
    having max(id) > coalesce(pg_sequence_last_value('soma.tables_id_seq'), 0);
"""
ADVANCE_SEQUENCES = f"""{ADVANCE_TABLE_IDS}
select setval('soma.feed_id_seq', max(id)) from soma.feed
    having max(id) > coalesce(pg_sequence_last_value('soma.feed_id_seq'), 0);
select setval('soma.ranks', max(rank)) from soma.rows where rank is not null
    having max(rank) >= coalesce(pg_sequence_last_value('soma.ranks') + 16777216, 1);
"""
"""Logical replication copies rows, but not the positions of sequences."""
