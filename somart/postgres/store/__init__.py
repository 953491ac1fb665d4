"""The PostgreSQL backend (design/postgres.md). Only `url.py` can be imported without psycopg."""
