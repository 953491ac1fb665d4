"""The job queue of `tables.py` as a FastAPI service on PostgreSQL, one statement per query.

Usage: `postgres_service.py PORT POSTGRES_PORT`
"""

from __future__ import annotations

import json
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Any

import asyncpg
import uvicorn
from fastapi import Body, FastAPI

SET = """
INSERT INTO jobs VALUES ($1, $2, $3, 'queued', $4)
ON CONFLICT (id) DO UPDATE SET customer = $2, due = $3, job = $4
"""
NEWEST = "SELECT job FROM jobs WHERE customer = $1 ORDER BY due DESC LIMIT 20"
PAGE = "SELECT id FROM jobs WHERE id > $1 ORDER BY id LIMIT 100"
CLAIM = """
UPDATE jobs SET state = 'running' WHERE id = (
    SELECT id FROM jobs WHERE state = 'queued' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
) RETURNING job
"""
Text = Annotated[str, Body(embed=True)]
Job = Annotated[dict[str, Any], Body(embed=True)]
pool: asyncpg.Pool


@asynccontextmanager
async def connected(_: FastAPI) -> AsyncIterator[None]:
    global pool
    pool = await asyncpg.create_pool(
        host="127.0.0.1", port=int(sys.argv[2]), user="postgres", min_size=16, max_size=16
    )
    yield
    await pool.close()


app = FastAPI(lifespan=connected)


@app.post("/get")
async def get(id: Text) -> Any:
    return json.loads(await pool.fetchval("SELECT job FROM jobs WHERE id = $1", id))


@app.post("/set")
async def set_(job: Job) -> None:
    await pool.execute(SET, job["id"], job["customer"], job["due"], json.dumps(job))


@app.post("/newest")
async def newest(customer: Text) -> Any:
    return [json.loads(row["job"]) for row in await pool.fetch(NEWEST, customer)]


@app.post("/page")
async def page(last: Text) -> Any:
    return [row["id"] for row in await pool.fetch(PAGE, last)]


@app.post("/claim")
async def claim() -> Any:
    return json.loads(await pool.fetchval(CLAIM))


if __name__ == "__main__":
    uvicorn.run(app, port=int(sys.argv[1]), log_level="warning")
