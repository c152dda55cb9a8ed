"""Clients of PostgreSQL with their driver's defaults: no time-out, and a new connection only after an error.

Each attempt becomes a line in /journal, which outlasts this host. workers.ts judges the lines.
"""
import json
import os
import time
from pathlib import Path
from threading import Event, Thread
from uuid import uuid4

import psycopg2

host = os.environ["PGAPPNAME"]
password = Path("/run/secrets/postgres_db_password").read_text()
journal = open("/journal/attempts", "ab", buffering=0)
hold_request = Path(f"/journal/hold-{host}")


def insert(sql):
    key = uuid4().hex
    sql.execute("INSERT INTO ledger (key, value) VALUES (%s, %s)", (key, host))
    return {"key": key}


def update(sql):
    sql.execute("UPDATE counter SET count = count + 1 RETURNING count")
    (count,) = sql.fetchone()
    if hold_request.exists():
        hold_request.unlink()
        Event().wait()
    time.sleep(0.05)
    return {"written": count, **insert(sql)}


def read(sql):
    sql.execute("SELECT count FROM counter")
    return {"read": sql.fetchone()[0]}


def work(kind, number, transact, pause):
    db = None
    while True:
        attempt = {"host": host, "kind": kind, "number": number, "beganAt": time.time() * 1000}
        try:
            db = db or psycopg2.connect(password=password)
            with db, db.cursor() as sql:
                result = transact(sql)
        except psycopg2.Error as error:
            result = {"error": str(error)}
        journal.write(f"{json.dumps({**attempt, **result, 'endedAt': time.time() * 1000})}\n".encode())
        if db and (kind == "connect" or "error" in result):
            db.close()
            db = None
        time.sleep(pause)


kinds = {"insert": (insert, 0.4), "update": (update, 0.8), "read": (read, 0.4), "connect": (read, 1.5)}
for name, job in kinds.items():
    for index in (1, 2):
        Thread(target=work, args=(name, index, *job)).start()
