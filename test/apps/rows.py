"""The application of the PostgreSQL tests. PUT /KEY/VALUE adds a row, and GET / lists them all."""
import json
import os
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2

password = Path("/run/secrets/postgres_db_password").read_text()


class Rows(BaseHTTPRequestHandler):
    def do_POST(self):
        self.commit(
            "CREATE TABLE IF NOT EXISTS ledger (id serial PRIMARY KEY, key text, value text);"
            "CREATE TABLE IF NOT EXISTS counter AS SELECT 0 AS count"
        )

    def do_PUT(self):
        self.commit("INSERT INTO ledger (key, value) VALUES (%s, %s)", *self.path.split("/")[1:])

    def do_GET(self):
        self.commit("SELECT key, value FROM ledger")

    def commit(self, statement, *values):
        try:
            with closing(psycopg2.connect(password=password)) as db, db, db.cursor() as sql:
                sql.execute(statement, values)
                rows = sql.description and sql.fetchall()
        except psycopg2.Error as error:
            print(error)
            self.send_error(500)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"release": os.environ["RELEASE"], "rows": rows}).encode())


ThreadingHTTPServer(("", 8000), Rows).serve_forever()
