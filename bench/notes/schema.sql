create table notes (id bigint generated always as identity primary key, owner text not null, title text not null,
    body text not null, done bool not null, created timestamptz not null default now());
create index on notes (owner, id);
