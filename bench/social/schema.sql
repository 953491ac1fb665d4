create table accounts (
    id text primary key,
    username text unique,
    created_at timestamptz,
    statuses_count int default 0,
    followers_count int default 0,
    following_count int default 0
);
create table tokens (key text primary key, owner text, scopes text);
create table follows (
    follower text references accounts,
    target text references accounts,
    id bigint,
    primary key (follower, target)
);
create index on follows (target, id);
create table blocks (actor text, target text, primary key (actor, target));
create table mutes (like blocks including all);
create table statuses (
    id bigint primary key,
    author text references accounts,
    text text,
    visibility text,
    created_at timestamptz,
    reply_to bigint references statuses on delete set null,
    reblog_of bigint references statuses on delete cascade,
    mentions text[],
    tags text[],
    media bigint[]
);
create index on statuses (author, id);
create index on statuses (reply_to);
create unique index on statuses (reblog_of, author);
create index on statuses using gin (tags);
create table counts (
    id bigint primary key references statuses on delete cascade,
    favourites_count int default 0,
    reblogs_count int default 0,
    replies_count int default 0
);
create table favourites (
    status bigint references statuses on delete cascade,
    owner text references accounts,
    primary key (status, owner)
);
create table feed (
    owner text,
    id bigint references statuses on delete cascade,
    author text,
    primary key (owner, id)
);
