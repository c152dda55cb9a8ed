"""Runs before the other services at each deploy, so it must be safe to repeat."""
import os
import time

import psycopg2

from stores import transaction

# The same deploy may be restarting the database.
for _ in range(60):
    try:
        with transaction():
            break
    except psycopg2.OperationalError:
        time.sleep(1)

with transaction() as sql:
    sql.execute("""
        CREATE TABLE IF NOT EXISTS orders (number bigserial PRIMARY KEY, reference text NOT NULL, item text NOT NULL);
        CREATE TABLE IF NOT EXISTS items (name text PRIMARY KEY, sold integer NOT NULL);
        CREATE TABLE IF NOT EXISTS checksums (name text PRIMARY KEY, sha256 text);
        CREATE TABLE IF NOT EXISTS releases (name text PRIMARY KEY);
    """)
    sql.execute("INSERT INTO releases VALUES (%s) ON CONFLICT DO NOTHING", [os.environ["RELEASE"]])
