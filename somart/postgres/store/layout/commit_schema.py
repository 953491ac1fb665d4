"""Revision 5 of the schema: the procedure that commits any batch."""

from .schema import PLANS, VISIBLE

REVISION_5 = f"""
-- Applies a batch whose locks are held, if none of its reads is outdated. Otherwise changes nothing
-- and returns those reads, or a 0 if one of the counters `names` is above its bound (`batch.py`).
create or replace function soma.commit(
    committer bigint, number bigint,
    read_tables int[], read_keys bytea[], read_versions bigint[], queries text[], digests bytea[],
    table_ids int[], keys bytea[], versions bigint[], kinds text[], contents bytea[],
    write_times bigint[], expiries bigint[], deleted_tables int[], deleted_keys bytea[],
    logs jsonb, ranks jsonb, feed_changes bytea, feed_events bytea,
    names text[], bounds bigint[], last_ids bigint[]
) returns int[] language plpgsql {PLANS} as $$
declare
    outdated int[];
    grown int[];
    shrunk int[] := '{{}}';
    tail record;
    used record;
    base bigint;
begin
    perform set_config('idle_in_transaction_session_timeout', '2s', true),
        case when current_setting('synchronous_commit') = 'off'
            then set_config('synchronous_commit', 'on', true) end;
    if not (table_ids || deleted_tables) <@ array(select id from soma.tables order by id) then
        raise 'a row of soma.tables was deleted manually: restart the node';
    end if;
    -- A reservation of ids takes no advisory lock, so only the row's lock keeps it out.
    for n in 1 .. cardinality(names) loop
        perform from soma.counters where name = names[n] and last <= bounds[n] for update;
        if not found then
            return array[0];
        end if;
    end loop;
    -- The locks cover all reads and writes until the commit, so what is validated stays true.
    outdated := soma.outdated(read_tables, read_keys, read_versions, queries, digests);
    if cardinality(outdated) > 0 or number = 0 then
        return outdated;
    end if;

    -- soma.fence locks the same row, so it either sees this batch or prevents it.
    insert into soma.committers as c (id, fenced, applied) values (committer, number, number)
        on conflict (id) do update set fenced = number, applied = number, used = now()
        where c.fenced < number;
    if not found then
        raise 'batch % arrived after it had been given up', number;
    end if;

    for n in 1 .. cardinality(names) loop
        update soma.counters set last = greatest(last, last_ids[n]) where name = names[n];
    end loop;

    for tail in select * from jsonb_to_recordset(logs) w(t int, first int, count int, keep int)
    loop
        update soma.tables set last_record = last_record + tail.count where id = tail.t
            returning last_record - tail.count into base;
        for n in 1 .. tail.count loop
            keys[tail.first + n] := int8send(base + n);
        end loop;
        for n in greatest(1, base + 1 - tail.keep) .. coalesce(base + tail.count - tail.keep, 0)
        loop
            deleted_tables := deleted_tables || tail.t;
            deleted_keys := deleted_keys || int8send(n::bigint);
        end loop;
    end loop;

    with stored as (
        insert into soma.rows (table_id, key, version, kind, value, written, expires)
        select * from unnest(table_ids, keys, versions, kinds, contents, write_times, expiries)
        on conflict (table_id, key) do update set version = excluded.version, kind = excluded.kind,
            value = excluded.value, written = excluded.written, expires = excluded.expires
        returning table_id, xmax = 0 and {VISIBLE} as counts
    ) select array(select table_id from stored where counts) into grown;

    if cardinality(deleted_keys) > 0 then
        with deleted as (
            delete from soma.rows where ctid = any(array(
                select (select ctid from soma.rows where table_id = w.t and key = w.k)
                from unnest(deleted_tables, deleted_keys) w(t, k)
            )) returning table_id, {VISIBLE} as counts
        ) select array(select table_id from deleted where counts) into shrunk;
    end if;

    if ranks is not null then
        base := nextval('soma.ranks');
        for used in select * from jsonb_to_recordset(ranks)
            w(t int, key bytea, place int, reset boolean, uses int)
        loop
            update soma.rows set
                rank = case when used.reset or rank is null then base + used.place else rank end,
                uses = case when used.reset then 0 else coalesce(uses, 0) end + used.uses
            where table_id = used.t and key = used.key;
        end loop;
    end if;

    if cardinality(grown) + cardinality(shrunk) > 0 then
        perform soma.count(grown || shrunk,
            array_fill(1, array[cardinality(grown)]) || array_fill(-1, array[cardinality(shrunk)]));
    end if;
    -- The id is drawn under the locks, so conflicting commits have ids in their commit order.
    if feed_changes is not null or feed_events is not null then
        insert into soma.feed (origin, changes, events)
            values (committer, feed_changes, feed_events);
    end if;
    return outdated;
end $$;

drop function if exists soma.shapes;
"""
