"""Triggers that reject the nodes before Soma 0.9.0, whose own code would accept this schema.

A dump or a prepared transaction can hold the locks for long, so each start tries again.
"""

LACKS_RELEASE = """!~ '"release": "'"""
"""The SQL test for the report of such a node."""

HEARTBEAT_TRIGGER = f"""
do $$ begin
    set local lock_timeout = '200ms';
    if not exists (
        select from pg_trigger where tgrelid = 'soma.nodes'::regclass and tgname = 'older_node'
    ) then
        create or replace function soma.on_older_node() returns trigger language plpgsql as $f$
        begin
            raise 'this node runs Soma 0.8 or older, which this database rejects: upgrade it';
        end $f$;
        create trigger older_node before insert on soma.nodes for each row
            when (new.report {LACKS_RELEASE}) execute function soma.on_older_node();
    end if;
exception when lock_not_available or duplicate_object or insufficient_privilege then
    null;
end $$
"""
"""Without a heartbeat, a node of Soma 0.8 is not ready and never leads, and older ones exit."""

COMMIT_TRIGGER = """
do $$ begin
    set local lock_timeout = '200ms';
    if not exists (select from pg_trigger where tgfoid = 'soma.on_older_commit'::regproc) then
        lock table soma.gate in share mode;
        create trigger older_commit before update on soma.committers for each statement
            when (current_setting('soma.locks_groups', true) is distinct from 'on'
                and current_setting('soma.indexed', true) = 'on')
            execute function soma.on_older_commit();
    end if;
exception when lock_not_available or duplicate_object or insufficient_privilege then
    null;
end $$
"""
"""The commands of Soma 0.6 and older send no heartbeat, and their commits are not serializable."""
