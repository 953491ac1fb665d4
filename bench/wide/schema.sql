-- The tables of both peers, with an index for each filter and sort.
create table orders (id bigserial primary key, customer bigint, status text, region text, total numeric, day date, note text);
create index on orders (status);
create index on orders (region);
create index on orders (total);
create index on orders (day);
create table contacts (id bigserial primary key, email text unique, name text);
create table projects (id bigserial primary key, name text);
create table tasks (id bigserial primary key, project bigint references projects on delete cascade, title text);
create index on tasks (project);
create table jobs (id bigserial primary key, kind text, stage int default 0);
create table done (id bigint primary key, kind text, stage int);
