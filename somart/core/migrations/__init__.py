"""Online schema migration: numbered migrations convert stored rows while the program serves.

Handlers never see an old row, because `reader.py` converts rows on read. Meanwhile `runner.py`
rewrites the tables in small transactions (`steps.py`). One row per cell, the fence (`history.py`),
records how far that has come and keeps outdated versions of the program from committing.

A backfill computes rows from other slots, so it cannot run on read (`backfill.py`). One that only
fills optional fields lets the previous version return (`fills.py`).

A migration that rewrites keys, Lists or states is *offline*: it must finish before the cell serves
(`rewrites.py`). Jobs are converted like rows (`job_conversions.py`). See design/schemas.md.
"""
