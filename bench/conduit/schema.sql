create table users (id int primary key, username text unique, email text unique, bio text, image text);
create table articles (id int primary key, slug text unique, author int, title text, description text, body text,
    created timestamptz default clock_timestamp());
create table tags (name text primary key);
create table taggings (tag text, article int, primary key (tag, article));
create table follows (fan int, author int, primary key (fan, author));
create table favorites (article int, fan int, primary key (article, fan));
create table comments (id int primary key, article int, author int, body text, created timestamptz default clock_timestamp());
create index on articles (author, id);
create index on taggings (article, tag);
create index on favorites (fan, article);
create index on comments (article, id);
