"""The PostgreSQL backend (decision 060). Only `url.py` can be imported without psycopg."""
