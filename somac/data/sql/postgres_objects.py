"""Lists what a PostgreSQL database holds besides columns, constraints and sequences.

Every catalog is searched unless it is known to be translated, so a kind of object that a later
version adds is listed too.
"""

from collections.abc import Callable, Mapping
from typing import Any

from .catalog import Impact, Omission, Table

RunSql = Callable[..., list[Any]]
"""Runs SQL with parameters, and returns all rows."""

_USER_SCHEMA = """nspname !~ '^pg_' and nspname != 'information_schema' and (nspname != 'soma'
    or not exists (select from pg_class r where (r.relnamespace, r.relname) = (n.oid, 'rows')))"""
_INDEPENDENT = """not exists (select from pg_depend
    where (classid, objid) = (c.tableoid, c.oid) and deptype in ({}))"""
_NO_EXTENSION = _INDEPENDENT.format("'e'")
RELATIONS = f"""pg_class c join pg_namespace n on n.oid = relnamespace
    where {_USER_SCHEMA} and {_NO_EXTENSION}"""
"""The application's relations, as SQL that follows FROM and that further conditions may follow."""

_FIRST_USER_OID = 16384
_CATALOGS = """select relname::text from pg_class c join pg_attribute on attrelid = c.oid
    where relnamespace = 'pg_catalog'::regnamespace and relkind = 'r' and not relisshared
    and attname = 'oid' and has_table_privilege(c.oid, 'select') order by 1"""
_READ_ELSEWHERE = (
    *("pg_class", "pg_attrdef", "pg_constraint", "pg_enum", "pg_namespace", "pg_trigger"),
    *("pg_policy", "pg_rewrite", "pg_largeobject_metadata", "pg_amop", "pg_amproc"),
)
"""The last two hold the members of operator families, which are listed as a whole."""
_OBJECTS = f"""select o.type, coalesce(o.name, o.identity), coalesce(n.nspname::text, '')
    from ({{}}) c cross join pg_identify_object(c.tableoid, c.oid, 0) o
    left join pg_namespace n on quote_ident(nspname) = o.schema
    where (o.schema is null or {_USER_SCHEMA}) and {_INDEPENDENT.format("'e', 'i'")}
    and not (c.tableoid = 'pg_type'::regclass and c.oid = any(%s::oid[]))"""
_OTHER_RELATIONS = f"""select relkind::text, relname, nspname from {RELATIONS}
    and relkind not in ('i', 'I', 'S', 't', 'c') and (relkind not in ('r', 'p') or relnatts = 0)"""
_RELATION_KINDS = {
    "v": (Impact.OBJECT, "view"),
    "m": (Impact.OBJECT, "materialized view"),
    "f": (Impact.DATA, "foreign table"),
}
_DATABASE_PROPERTIES = {
    Impact.DATA: """select 'any large object that no Bytes field receives, of ' || count(*)
        || ' in all' from pg_largeobject_metadata having count(*) > 0""",
    Impact.BEHAVIOUR: """select 'the order of the database''s collation; Strings sort by code point'
        from pg_database d where datname = current_database()
        and (datcollate !~* '^(C|POSIX)([.]|$)' or to_jsonb(d) ->> 'datlocprovider' = 'i')""",
    Impact.DETAIL: f"""select 'the privileges that roles were granted' from {RELATIONS}
        and (relacl is not null
            or exists (select from pg_attribute where attrelid = c.oid and attacl is not null))
        union select 'the comments on tables and columns' from {RELATIONS}
        and exists (select from pg_description where (classoid, objoid) = (c.tableoid, c.oid))
        union select 'the setting ' || split_part(unnest(setconfig), '=', 1)
        from pg_db_role_setting join pg_database d on d.oid = setdatabase
        where datname = current_database()""",
}
_TABLE_PROPERTIES = {
    Impact.CONSTRAINT: """select tgrelid, 'trigger ' || tgname from pg_trigger
        where not tgisinternal
        union select polrelid, 'row security policy ' || polname from pg_policy
        union select oid, 'row security' from pg_class where relrowsecurity
        union select ev_class, 'rewrite rule ' || rulename from pg_rewrite
        union select indrelid, 'NULLS NOT DISTINCT of ' || indexrelid::regclass from pg_index i
        where to_jsonb(i) ->> 'indnullsnotdistinct' = 'true'
        union select oid, 'its partitioning, and the constraints of single partitions'
        from pg_class where relkind = 'p' and not relispartition""",
    Impact.BEHAVIOUR: """select oid, 'inheritance; the rows of each child table have their own slot'
        from pg_class where relkind = 'r' and relhassubclass
        union select conrelid, 'DEFERRABLE of ' || conname || '; each write is checked at once'
        from pg_constraint where condeferrable and contype in ('p', 'u')""",
    Impact.DETAIL: "select oid, 'UNLOGGED' from pg_class where relpersistence = 'u'",
}


def table_properties(query: RunSql, tables: Mapping[int, Table]) -> None:
    """Add to each table's omissions the triggers, policies and so on of it and its partitions."""
    for impact, properties in _TABLE_PROPERTIES.items():
        rooted = f"""select coalesce(pg_partition_root(owner)::oid, owner), text
            from ({properties}) p(owner, text)"""
        for oid, text in query(rooted):
            if oid in tables:
                tables[oid].omit(impact, "", text)


def other_objects(query: RunSql, used_types: list[int]) -> list[Omission]:
    """Return the objects that belong to no table. `used_types` are those that columns have."""
    catalogs = " union all ".join(
        f"select tableoid, oid from pg_catalog.{name} where oid >= {_FIRST_USER_OID}"
        for (name,) in query(_CATALOGS)
        if name not in _READ_ELSEWHERE
    )
    omissions = [
        Omission(Impact.OBJECT, f"{kind} {name.removeprefix('public.')}", schema)
        for kind, name, schema in query(_OBJECTS.format(catalogs), used_types)
    ]
    for kind, name, schema in query(_OTHER_RELATIONS):
        impact, label = _RELATION_KINDS.get(kind, (Impact.DATA, "relation"))
        omissions.append(Omission(impact, f"{label} {name}", schema))
    for impact, properties in _DATABASE_PROPERTIES.items():
        omissions += [Omission(impact, text) for (text,) in query(properties)]
    return omissions
