"""The notes of the product starter with FastAPI and asyncpg: `peer.py STYLE URL PORT`.

Like the starter, it has a signed and revocable session, an Origin check, checks of membership and
authorship, foreign keys, a prefix search with a total, the check of `seen`, and history.

In the style `single`, each request is one statement. In the style `usual`, the session and the
membership are queries of their own, as in most FastAPI code, and an edit is a transaction.
"""

import base64
import hmac
import json
import re
import sys
import time
from contextlib import asynccontextmanager
from typing import Annotated, NamedTuple

import asyncpg
import uvicorn
from fastapi import Depends, FastAPI, HTTPException, Query, Request
from pydantic import BaseModel, Field

SECRET = b"only-for-this-measurement"
ORIGIN = "http://localhost"
PAGE_SIZE = 20
COLUMNS = "id, org, author, title, body"


def is_member(org, condition="true"):
    """Return an SQL condition on the session, whose fields are the parameters $1 and $2."""
    return f"""exists (select from members m join accounts a on a.id = m.account
        where m.org = {org} and a.id = $1 and a.revoked_at < $2 and {condition})"""


MAY_CHANGE = is_member("notes.org", "(m.role = 'admin' or notes.author = $1)")
CREATE = f"""insert into notes (org, author, title, body)
    select $3, $1, $4, $5 where {is_member("$3")} returning {COLUMNS}"""
SHOW = f"select {COLUMNS} from notes where id = $3 and {is_member('notes.org')}"
LOCK = f"select {COLUMNS} from notes where id = $3 and {MAY_CHANGE} for update"
# It would take a second query to tell 403, 404 and 409 apart, but only after a failure.
EDIT = f"""with old as (
        select {COLUMNS} from notes where id = $3 and {MAY_CHANGE}
        and title = coalesce($6, title) and body = coalesce($7, body) for update
    ), recorded as (insert into history (id, actor, value) select id, $1, to_jsonb(old) from old)
    update notes n set title = coalesce($4, n.title), body = coalesce($5, n.body)
    from old where n.id = old.id returning n.id, n.org, n.author, n.title, n.body"""
DELETE = f"""with old as (delete from notes where id = $3 and {MAY_CHANGE} returning {COLUMNS})
    insert into history (id, actor, value) select id, $1, to_jsonb(old) from old returning id"""


class Session(NamedTuple):
    user: str
    issued_at: int


class Draft(BaseModel):
    title: str = Field(min_length=1, max_length=200)
    body: str = Field("", max_length=10000)


class Note(Draft):
    id: int
    org: int
    author: str


class Edit(BaseModel):
    title: str | None = Field(None, min_length=1, max_length=200)
    body: str | None = Field(None, max_length=10000)
    seen: Note | None = None


class Page(BaseModel):
    items: list[Note]
    total: int
    has_more: bool


async def skip_reset(_connection):
    """Save the statement with which the pool would reset each connection."""


@asynccontextmanager
async def lifespan(app):
    app.state.is_usual = sys.argv[1] == "usual"
    async with asyncpg.create_pool(sys.argv[2], min_size=1, reset=skip_reset) as pool:
        app.state.pool = pool
        yield


app = FastAPI(lifespan=lifespan)


def signature_of(payload):
    return hmac.new(SECRET, payload.encode(), "sha256").hexdigest()


def cookie_of(user):
    """Return the cookie of a new session."""
    payload = base64.b16encode(json.dumps([user, int(time.time())]).encode()).decode()
    return f"session={payload}.{signature_of(payload)}"


async def authenticate(request: Request):
    payload, _, signature = request.cookies.get("session", "").partition(".")
    if not hmac.compare_digest(signature, signature_of(payload)):
        raise HTTPException(401)
    if request.method != "GET" and request.headers.get("origin", ORIGIN) != ORIGIN:
        raise HTTPException(403)
    session = Session(*json.loads(bytes.fromhex(payload)))
    if app.state.is_usual:
        sql = "select revoked_at < $2 from accounts where id = $1"
        if not await app.state.pool.fetchval(sql, *session):
            raise HTTPException(401)
    return session


Authenticated = Annotated[Session, Depends(authenticate)]


async def fetch_row(connection, sql, *params):
    row = await connection.fetchrow(sql, *params)
    if row is None:
        raise HTTPException(404)
    return dict(row)


async def require_membership(org, session):
    sql = "select role from members where org = $1 and account = $2"
    await fetch_row(app.state.pool, sql, org, session.user)


@app.get("/__soma/ready")
async def ready():
    return {"ready": True}


@app.post("/api/orgs/{org}/notes", status_code=201)
async def add_note(org: int, draft: Draft, session: Authenticated) -> Note:
    if app.state.is_usual:
        await require_membership(org, session)
    return await fetch_row(app.state.pool, CREATE, *session, org, draft.title, draft.body)


@app.get("/api/notes/{id}")
async def show_note(id: int, session: Authenticated) -> Note:
    return await fetch_row(app.state.pool, SHOW, *session, id)


@app.get("/api/orgs/{org}/notes")
async def list_notes(
    org: int,
    session: Authenticated,
    q: Annotated[str, Query(max_length=100)] = "",
    page: Annotated[int, Query(ge=1, le=500)] = 1,
) -> Page:
    if app.state.is_usual:
        await require_membership(org, session)
    condition = f"org = $3 and {is_member('$3')}"
    params = [*session, org, PAGE_SIZE * (page - 1)]
    if words := re.findall(r"\w+", q):
        condition += " and words @@ to_tsquery('simple', $5)"
        params.append(" & ".join(f"{word}:*" for word in words))
    sql = f"""select {COLUMNS}, (select count(*) from notes where {condition}) as total
        from notes where {condition} order by id desc offset $4 limit {PAGE_SIZE}"""
    rows = await app.state.pool.fetch(sql, *params)
    total = rows[0]["total"] if rows else 0
    return {"items": list(map(dict, rows)), "total": total, "has_more": total > PAGE_SIZE * page}


@app.patch("/api/notes/{id}")
async def edit_note(id: int, edit: Edit, session: Authenticated) -> Note:
    if app.state.is_usual:
        return await edit_in_transaction(id, edit, session)
    seen = (edit.seen.title, edit.seen.body) if edit.seen else (None, None)
    return await fetch_row(app.state.pool, EDIT, *session, id, edit.title, edit.body, *seen)


async def edit_in_transaction(id, edit, session):
    async with app.state.pool.acquire() as connection, connection.transaction():
        old = await fetch_row(connection, LOCK, *session, id)
        if edit.seen and (edit.seen.title, edit.seen.body) != (old["title"], old["body"]):
            raise HTTPException(409)
        record = "insert into history (id, actor, value) values ($1, $2, $3)"
        await connection.execute(record, id, session.user, json.dumps(old))
        update = f"""update notes set title = coalesce($2, title), body = coalesce($3, body)
            where id = $1 returning {COLUMNS}"""
        return await fetch_row(connection, update, id, edit.title, edit.body)


@app.delete("/api/notes/{id}", status_code=204)
async def delete_note(id: int, session: Authenticated):
    await fetch_row(app.state.pool, DELETE, *session, id)


if __name__ == "__main__":
    uvicorn.run(app, port=int(sys.argv[3]), log_level="warning", timeout_keep_alive=300)
