"""The timelines of the social service, in FastAPI with handwritten SQL.

The arguments are the database's URL and a port. In each query, `$1` is the viewer.
"""

import json
import sys
from contextlib import asynccontextmanager
from hashlib import sha256
from html import escape
from typing import Annotated

import asyncpg
import uvicorn
from fastapi import FastAPI, Header, HTTPException, Response


def sees(status):
    return f"""({status}.author = $1
        or not exists (select from blocks where actor = {status}.author and target = $1) and (
            {status}.visibility in ('public', 'unlisted') or $1 = any({status}.mentions)
            or {status}.visibility = 'private'
            and exists (select from follows where follower = $1 and target = {status}.author)))"""


def is_not_silenced(author):
    return f"""not exists (select from mutes where actor = $1 and target = {author})
        and not exists (select from blocks where actor = $1 and target = {author})"""


PAGE = f"""{sees("s")} and {is_not_silenced("s.author")} and (s.reblog_of is null or exists (
        select from statuses o
        where o.id = s.reblog_of and {sees("o")} and {is_not_silenced("o.author")}))
    order by s.id desc limit 20"""
IDS = "select s.id, s.reblog_of from"
FOLLOWED = "select target from follows where follower = $1"
TIMELINES = {
    "public": f"{IDS} statuses s where s.visibility = 'public' and s.reblog_of is null and {PAGE}",
    "home_feed": f"{IDS} feed e join statuses s using (id) where e.owner = $1 and {PAGE}",
    # Each form of the join wins for some number of follows, and the better one is reported.
    "home": f"{IDS} statuses s where s.author = any(array({FOLLOWED}) || $1::text) and {PAGE}",
    "home_merged": f"""{IDS} ({FOLLOWED} union select $1) f,
        lateral (select * from statuses s where s.author = f.target and {PAGE}) s
        order by s.id desc limit 20""",
    "home_walked": f"{IDS} statuses s where (s.author = $1 or s.author in ({FOLLOWED})) and {PAGE}",
}
VIEWS = """select s.*, a.username, a.created_at joined,
        a.statuses_count, a.followers_count, a.following_count,
        coalesce(c.favourites_count, 0) favourites_count,
        coalesce(c.reblogs_count, 0) reblogs_count,
        coalesce(c.replies_count, 0) replies_count,
        exists (select from favourites where status = s.id and owner = $1) favourited,
        exists (select from statuses x where x.reblog_of = s.id and x.author = $1) reblogged,
        array(select username from accounts where id = any(s.mentions)) names
    from statuses s join accounts a on a.id = s.author left join counts c on c.id = s.id
    where s.id = any($2::bigint[])"""
COPIED = [
    "visibility",
    "favourites_count",
    "reblogs_count",
    "replies_count",
    "favourited",
    "reblogged",
]


async def keep_session(_connection):
    """Spare the round trip by which asyncpg resets a connection."""


@asynccontextmanager
async def lifespan(app):
    app.state.pool = await asyncpg.create_pool(sys.argv[1], min_size=2, reset=keep_session)
    yield


app = FastAPI(lifespan=lifespan)


def account_view(row):
    name = row["username"]
    counts = {x: row[x] for x in ("statuses_count", "followers_count", "following_count")}
    profile = {"display_name": "", "note": "", "locked": False, "bot": False}
    identity = {"id": row["author"], "username": name, "acct": name, "url": f"/@{name}"}
    rest = {"created_at": row["joined"].isoformat(), "emojis": [], "fields": []}
    return identity | profile | counts | rest


def status_view(rows, number):
    row = rows[number]
    mentions = zip(row["mentions"], row["names"], strict=True)
    return {name: row[name] for name in COPIED} | {
        "id": str(number),
        "created_at": row["created_at"].isoformat(),
        "content": f"<p>{escape(row['text'])}</p>",
        "in_reply_to_id": row["reply_to"] and str(row["reply_to"]),
        "account": account_view(row),
        "reblog": row["reblog_of"] and status_view(rows, row["reblog_of"]),
        "mentions": [{"id": user, "acct": name} for user, name in mentions],
        "tags": [{"name": tag, "url": f"/tags/{tag}"} for tag in row["tags"]],
        "media_attachments": [],
        "url": f"/statuses/{number}",
        "spoiler_text": "",
        "sensitive": False,
        "emojis": [],
    }


@app.get("/__soma/ready")
async def ready():
    return {"status": "ready"}


@app.get("/api/v1/timelines/{name}")
async def timeline(name: str, authorization: Annotated[str, Header()]):
    key = sha256(authorization.removeprefix("Bearer ").encode()).hexdigest()
    async with app.state.pool.acquire() as link:
        user = await link.fetchval("select owner from tokens where key = $1", key)
        if user is None:
            raise HTTPException(401)
        page = await link.fetch(TIMELINES[name], user)
        numbers = [number for ids in page for number in ids if number]
        rows = {row["id"]: row for row in await link.fetch(VIEWS, user, numbers)}
    views = [status_view(rows, ids["id"]) for ids in page]
    return Response(json.dumps(views), media_type="application/json")


if __name__ == "__main__":
    uvicorn.run(app, port=int(sys.argv[2]), log_level="warning")
