"""The service of `main.cell` with FastAPI and psycopg: `peer_sql.py URL FOLDER PORT`."""

import csv
import io
import os
import shutil
import sys
import threading
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Literal

import psycopg
import uvicorn
from fastapi import FastAPI, UploadFile
from fastapi.responses import FileResponse, HTMLResponse, StreamingResponse
from jinja2 import Template
from psycopg.rows import dict_row
from pydantic import BaseModel, Field

URL, FILES = sys.argv[1], Path(sys.argv[2])
db = psycopg.connect(URL, autocommit=True, row_factory=dict_row)  # the benchmark has one client
own = psycopg.connect(URL)  # for a download or the jobs
PAGE = Template(
    """<table>{% for o in rows %}<tr><td><a href="/orders/{{o.id}}">{{o.id}}</a></td>
<td>{{o.status}}</td><td>{{"{:,.2f}".format(o.total)}}</td>
<td>{{o.day.strftime("%d %b %Y")}}</td><td>{{o.note}}</td></tr>{% endfor %}</table>""",
    autoescape=True,
)
app = FastAPI()


class Draft(BaseModel):
    customer: int
    status: str = Field(max_length=20)
    region: str = Field(max_length=20)
    total: Decimal = Field(ge=0)
    day: date
    note: str = Field(max_length=200)


class Order(Draft):
    id: int


class Page(BaseModel):
    items: list[Order]
    total: int


class Contact(BaseModel):
    email: str
    name: str


def rows(sql, *values):
    return db.execute(sql, values).fetchall()


def value(sql, *values):
    return next(iter(rows(sql, *values)[0].values()))


@app.get("/__soma/ready")
def ready():
    return {"result": 1}


@app.post("/orders")
def insert(drafts: list[Draft]):
    with db.transaction():
        db.cursor().executemany(
            "insert into orders values (default, %s, %s, %s, %s, %s, %s)",
            [(d.customer, d.status, d.region, d.total, d.day, d.note) for d in drafts],
        )
    return {"result": len(drafts)}


@app.get("/orders")
def many(n: int) -> list[Order]:
    return rows("select * from orders order by id limit %s", n)


@app.get("/csv")
def download_csv(n: int):
    def chunks():
        yield "id,customer,status,region,total,day,note\r\n"
        with own.transaction(), own.cursor("rows") as cursor:
            cursor.execute("select * from orders where id <= %s order by id", [n])
            while page := cursor.fetchmany(2000):
                csv.writer(out := io.StringIO()).writerows(page)
                yield out.getvalue()

    return StreamingResponse(chunks(), media_type="text/csv")


@app.get("/html")
def page(n: int):
    return HTMLResponse(PAGE.render(rows=rows("select * from orders order by id limit %s", n)))


@app.get("/report")
def report():
    return rows(
        "select status, region, count(*), sum(total) as total_sum from orders group by 1, 2"
    )


@app.get("/count")
def count(status: str):
    return {"result": value("select count(*) from orders where status = %s", status)}


def matching(status, region, since):
    used = {
        test: v
        for test, v in {"status = %s": status, "region = %s": region, "day >= %s": since}.items()
        if v is not None
    }
    return " and ".join(["true", *used]), used.values()


@app.get("/search")
def search(
    status: str | None = None,
    region: str | None = None,
    since: date | None = None,
    sort: Literal["id", "total", "day"] = "id",
) -> list[Order]:
    where, values = matching(status, region, since)
    return rows(f"select * from orders where {where} order by {sort} desc, id limit 25", *values)


@app.get("/paged")
def paged(
    status: str | None = None,
    region: str | None = None,
    since: date | None = None,
    sort: Literal["id", "total", "day"] = "id",
) -> Page:
    where, values = matching(status, region, since)
    return {
        "items": search(status, region, since, sort),
        "total": value(f"select count(*) from orders where {where}", *values),
    }


@app.post("/annotate")
def annotate(n: int, note: str):
    return {"result": db.execute("update orders set note = %s where id <= %s", [note, n]).rowcount}


@app.post("/contacts")
def upsert(contacts: list[Contact]):
    with db.transaction():
        for c in contacts:
            if found := rows("select id from contacts where email = %s", c.email):
                db.execute("update contacts set name = %s where id = %s", [c.name, found[0]["id"]])
            else:
                db.execute("insert into contacts values (default, %s, %s)", [c.email, c.name])
    return {"result": len(contacts)}


@app.post("/projects")
def create(n: int):
    with db.transaction():
        project = value("insert into projects values (default, 'p') returning id")
        db.cursor().executemany(
            "insert into tasks values (default, %s, %s)", [(project, f"task {i}") for i in range(n)]
        )
    return {"result": project}


@app.delete("/projects/{id}")
def remove(id: int):
    return {"result": value("delete from projects where id = %s returning id", id)}


@app.post("/files")
def upload(file: UploadFile):
    number = len(list(FILES.iterdir()))
    with (FILES / str(number)).open("wb") as out:
        shutil.copyfileobj(file.file, out)
        os.fsync(out.fileno())
    return {"result": number}


@app.get("/files/{id}")
def download(id: int):
    return FileResponse(FILES / str(id))


def work(stages):
    """A queue in a table: one transaction for each job, or for each stage of a workflow."""
    first = "select id, kind, stage from jobs order by id limit 1 for update skip locked"
    record = """insert into done values (%s, %s, %s + 1)
        on conflict (id) do update set stage = excluded.stage"""
    while job := own.execute(first).fetchone():
        own.execute(record, job)
        if job[2] + 1 == stages:
            own.execute("delete from jobs where id = %s", job[:1])
        else:
            own.execute("update jobs set stage = stage + 1 where id = %s", job[:1])
        own.commit()
    own.commit()


def enqueue(kind, n, stages):
    with db.transaction():
        db.cursor().executemany("insert into jobs (kind) values (%s)", [[kind]] * n)
    threading.Thread(target=work, args=[stages]).start()
    return {"result": n}


@app.post("/jobs")
def jobs(n: int):
    return enqueue("job", n, 1)


@app.post("/flows")
def flows(n: int):
    return enqueue("flow", n, 3)


@app.get("/done")
def done():
    return {"result": value("select count(*) from done where kind = 'job'")}


@app.get("/ended")
def ended():
    return {"result": value("select count(*) from done where kind = 'flow' and stage = 3")}


if __name__ == "__main__":
    uvicorn.run(app, port=int(sys.argv[3]), log_level="warning")
