"""The notes service with FastAPI, response models and asyncpg: `peer_sql.py URL PORT`."""

import os
import sys
from contextlib import asynccontextmanager
from datetime import datetime

import asyncpg
import jwt
import uvicorn
from fastapi import FastAPI, HTTPException, Request
from pydantic import BaseModel, Field

SECRET = os.environ["NOTES_SECRET"]


class Draft(BaseModel):
    title: str = Field(min_length=1, max_length=200)
    body: str
    done: bool = False


class Note(Draft):
    id: int
    owner: str
    created: datetime


async def skip_reset(_connection):
    """Save the statement with which the pool would reset each connection."""


@asynccontextmanager
async def lifespan(app):
    async with asyncpg.create_pool(sys.argv[1], reset=skip_reset) as pool:
        app.state.pool = pool
        yield


app = FastAPI(lifespan=lifespan)


def user_of(request):
    return jwt.decode(request.headers["authorization"][6:], SECRET, ["HS256"])["sub"]


async def own_row(request, sql, *params):
    """Return the row of a statement whose first parameter is the user."""
    row = await app.state.pool.fetchrow(sql, user_of(request), *params)
    if row is None:
        raise HTTPException(404, "no such note")
    return dict(row)


@app.get("/__soma/ready")
async def ready():
    return {"ready": True}


@app.post("/notes", status_code=201)
async def create(request: Request, draft: Draft) -> Note:
    sql = "insert into notes (owner, title, body, done) values ($1, $2, $3, $4) returning *"
    return await own_row(request, sql, draft.title, draft.body, draft.done)


@app.get("/notes/{id}")
async def read(request: Request, id: int) -> Note:
    return await own_row(request, "select * from notes where owner = $1 and id = $2", id)


@app.get("/notes")
async def page(request: Request) -> list[Note]:
    sql = "select * from notes where owner = $1 order by id desc limit 20"
    return list(map(dict, await app.state.pool.fetch(sql, user_of(request))))


@app.put("/notes/{id}")
async def update(request: Request, id: int, draft: Draft) -> Note:
    sql = """update notes set title = $3, body = $4, done = $5
        where owner = $1 and id = $2 returning *"""
    return await own_row(request, sql, id, draft.title, draft.body, draft.done)


@app.delete("/notes/{id}", status_code=204)
async def remove(request: Request, id: int):
    await own_row(request, "delete from notes where owner = $1 and id = $2 returning id", id)


if __name__ == "__main__":
    uvicorn.run(app, port=int(sys.argv[2]), log_level="warning", timeout_keep_alive=300)
