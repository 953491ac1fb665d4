"""`tickets/main.cell` in FastAPI with Pydantic. All functions are async, so no thread is used."""

import os
import sys
import time
from datetime import date
from enum import StrEnum
from functools import lru_cache
from typing import Annotated, Any
from uuid import UUID

import jwt
import uvicorn
from fastapi import Depends, FastAPI, HTTPException, Request
from fastapi.responses import JSONResponse
from fastapi.security import HTTPAuthorizationCredentials, HTTPBearer
from pydantic import BaseModel, Field


class Priority(StrEnum):
    LOW = "low"
    URGENT = "urgent"


class Draft(BaseModel, extra="forbid"):
    title: str = Field(min_length=1, max_length=200)
    priority: Priority = Priority.LOW
    due: date | None = None
    tags: list[str]
    estimate: int = Field(ge=0, le=100)


class Ticket(Draft):
    id: UUID


app = FastAPI()
tickets: dict[UUID, Ticket] = {}
SECRET = os.environ["TOKEN_SECRET"]


def decode(token: str) -> dict[str, Any]:
    return jwt.decode(token, SECRET, ["HS256"], issuer="tickets")


claims_of = lru_cache(decode) if "--cache" in sys.argv else decode


async def agent(sent: Annotated[HTTPAuthorizationCredentials, Depends(HTTPBearer())]) -> None:
    try:
        claims = claims_of(sent.credentials)
    except jwt.PyJWTError:
        raise HTTPException(401, "the token is invalid") from None
    if claims["exp"] <= time.time():
        raise HTTPException(401, "the token has expired")
    if "agent" not in claims.get("roles", ()):
        raise HTTPException(403, "requires role agent")


@app.put("/tickets/{id}", dependencies=[Depends(agent)])
async def save(id: UUID, draft: Draft) -> Ticket:
    ticket = tickets[id] = Ticket(id=id, **vars(draft))
    return ticket


@app.exception_handler(HTTPException)
async def describe(_: Request, error: HTTPException) -> JSONResponse:
    return JSONResponse({"detail": error.detail}, error.status_code)


if __name__ == "__main__":
    uvicorn.run(app, port=int(sys.argv[1]), access_log=False, log_level="warning")
