"""Writes a FastAPI service with as many modules as the reference product, to time its reload."""

from pathlib import Path

MODULE = """
from datetime import date
from decimal import Decimal

from fastapi import APIRouter, Depends
from pydantic import BaseModel, Field
from sqlalchemy import select
from sqlalchemy.orm import Mapped, mapped_column

from common import Base, session

router = APIRouter(prefix="/api/things{number}")


class Row(Base):
    __tablename__ = "things{number}"
    id: Mapped[int] = mapped_column(primary_key=True)
    org: Mapped[int] = mapped_column(index=True)
    name: Mapped[str]
    amount: Mapped[Decimal]
    day: Mapped[date]


class Draft(BaseModel):
    name: str = Field(min_length=1, max_length=120)
    amount: Decimal = Field(ge=0)
    day: date


class Thing(Draft):
    id: int
    org: int
"""
ROUTE = """

@router.post("/{{org}}/action{number}")
def action{number}(org: int, draft: Draft, db=Depends(session)) -> list[Thing]:
    db.add(Row(org=org, **draft.model_dump()))
    return db.scalars(select(Row).where(Row.org == org).limit(25)).all()
"""
COMMON = """
from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Session

engine = create_engine("sqlite://")


class Base(DeclarativeBase):
    pass


def session():
    with Session(engine) as db, db.begin():
        yield db
"""
MAIN = """
from importlib import import_module

from fastapi import FastAPI

app = FastAPI()
for number in range({modules}):
    app.include_router(import_module(f"things{{number}}").router)


@app.get("/api/revision")
def revision() -> int:
    return 10000
"""


def write_peer(folder, modules, routes):
    """Write `modules` modules with a table each, among which the `routes` are divided."""
    folder = Path(folder)
    folder.mkdir(exist_ok=True)
    (folder / "common.py").write_text(COMMON)
    (folder / "main.py").write_text(MAIN.format(modules=modules))
    for module in range(modules):
        own = (ROUTE.format(number=number) for number in range(module, routes, modules))
        (folder / f"things{module}.py").write_text(MODULE.format(number=module) + "".join(own))
