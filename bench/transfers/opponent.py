"""The service of bank.cell as a Python team would write it: FastAPI and asyncpg, SERIALIZABLE."""

import os
from contextlib import asynccontextmanager

import asyncpg
from fastapi import FastAPI, HTTPException
from pydantic import BaseModel

ATTEMPTS = 100


@asynccontextmanager
async def lifespan(app):
    async def keep(_connection):  # nothing is set per session, so nothing has to be reset
        pass

    size = int(os.environ["POOL"])
    async with asyncpg.create_pool(
        os.environ["DSN"], min_size=size, max_size=size, reset=keep
    ) as pool:
        await pool.execute(
            "CREATE TABLE accounts (id int PRIMARY KEY, balance bigint, note text) "
            "WITH (fillfactor = 80)"
        )
        app.state.pool = pool
        yield


app = FastAPI(lifespan=lifespan)


class Transfer(BaseModel):
    source: int
    target: int
    amount: int


@app.post("/transfer")
async def transfer(q: Transfer):
    add = "UPDATE accounts SET balance = balance + $2 WHERE id = $1 RETURNING balance"
    for _ in range(ATTEMPTS):
        try:
            async with app.state.pool.acquire() as db, db.transaction(isolation="serializable"):
                for account, amount in sorted([(q.source, -q.amount), (q.target, q.amount)]):
                    if await db.fetchval(add, account, amount) < 0:
                        raise HTTPException(409, "insufficient funds")
            return {"ok": True}
        except asyncpg.SerializationError:
            continue
    raise HTTPException(409, "too many conflicts")


class Accounts(BaseModel):
    first: int
    end: int
    balance: int
    note: str


@app.post("/open_accounts")
async def open_accounts(q: Accounts):
    insert = "INSERT INTO accounts SELECT generate_series($1::int, $2::int - 1), $3, $4"
    await app.state.pool.execute(insert, q.first, q.end, q.balance, q.note)
    return q.end - q.first


@app.post("/total")
async def total():
    return {"total": await app.state.pool.fetchval("SELECT sum(balance)::bigint FROM accounts")}
