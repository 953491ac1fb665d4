"""Removes what Soma 0.2 stored: index keys in two columns of `soma.rows`, with 17 indexes."""

DROP_LAYOUT_OF_0_2 = """
do $$ begin
    set local lock_timeout = '200ms';
    perform from pg_attribute where attrelid = 'soma.rows'::regclass and attname = 'shape';
    if found then
        alter table soma.rows drop column shape, drop column places;
        alter table soma.tables drop column complete, drop column built_to;
    end if;
exception when lock_not_available or dependent_objects_still_exist or insufficient_privilege
    or undefined_column
then
    null;
end $$
"""
"""Drops the columns with their indexes.

This follows revision 5 in a transaction of its own, because a commit that waited for both would
go on with the former procedure. A dump can hold the locks for long, so each start tries again.
"""
