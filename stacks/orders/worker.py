"""Stores the checksum of each upload. A job leaves the queue only when it is done."""
import hashlib
import sys
import time

import psycopg2
import redis

from stores import queue, transaction, uploads


def work(name):
    path = uploads / name
    checksum = hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else None
    with transaction() as sql:
        sql.execute(
            "INSERT INTO checksums VALUES (%s, %s) ON CONFLICT (name) DO UPDATE SET sha256 = excluded.sha256",
            [name, checksum],
        )


while True:
    try:
        name = queue.blmove("uploads", "uploads", timeout=2)
        if name is not None:
            work(name)
            queue.lrem("uploads", 1, name)
    except (psycopg2.OperationalError, psycopg2.InterfaceError, redis.RedisError) as error:
        print(error, file=sys.stderr)
        time.sleep(1)
