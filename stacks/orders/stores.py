"""Where the app keeps things: PostgreSQL, a queue in Redis, and a folder of uploads."""
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg2
import redis

uploads = Path("/uploads")
queue = redis.Redis("redis", socket_timeout=5, decode_responses=True)


@contextmanager
def transaction():
    password = Path("/run/secrets/db_password").read_text()
    with closing(psycopg2.connect(host="db", user="postgres", password=password, connect_timeout=5)) as db:
        with db, db.cursor() as cursor:
            yield cursor
