create table accounts (id text primary key, revoked_at bigint not null default 0);
create table orgs (id bigint primary key, name text not null, owner text references accounts);
create table members (
    org bigint references orgs,
    account text references accounts on delete cascade,
    role text not null,
    primary key (org, account)
);
create table notes (
    id bigint generated always as identity primary key,
    org bigint not null references orgs on delete cascade,
    author text not null,
    title text not null,
    body text not null,
    words tsvector generated always as (to_tsvector('simple', title || ' ' || body)) stored
);
create index on notes (org, id);
-- A pending list would leave the cost of a write to a later vacuum, which is not measured.
create index on notes using gin (words) with (fastupdate = off);
create table history (
    id bigint,
    at timestamptz default clock_timestamp(),
    actor text,
    value jsonb not null,
    primary key (id, at)
);
