"""Orders and uploads. The service `files` serves /uploads, and `web` the rest."""
import hashlib
import os
import shutil
import socket
import tempfile
import time

from flask import Flask, request, send_from_directory
from werkzeug.utils import secure_filename

from stores import queue, transaction, uploads

app = Flask(__name__)


@app.get("/")
def about():
    return {"release": os.environ["RELEASE"], "task": socket.gethostname()}


@app.post("/orders")
def order():
    """The item's row stays locked while the payment takes `payment_seconds`. The receipt follows the commit."""
    reference, item = request.json["reference"], request.json["item"]
    with transaction() as sql:
        sql.execute("INSERT INTO items VALUES (%s, 1) ON CONFLICT (name) DO UPDATE SET sold = items.sold + 1", [item])
        time.sleep(request.json.get("payment_seconds", 0))
        sql.execute("INSERT INTO orders (reference, item) VALUES (%s, %s)", [reference, item])
    time.sleep(request.json.get("receipt_seconds", 0))
    return about(), 201


@app.get("/orders")
def orders():
    with transaction() as sql:
        sql.execute("SELECT reference, item FROM orders ORDER BY number")
        return sql.fetchall()


@app.get("/report")
def report():
    """Ten lines a second. Its length is not known in advance."""
    def lines(count):
        for number in range(count):
            yield f"line {number}\n"
            time.sleep(0.1)
        yield "end\n"
    return app.response_class(lines(request.args.get("lines", 10, int)), mimetype="text/plain")


@app.post("/checksums")
def checksum():
    return hashlib.sha256(request.get_data()).hexdigest()


@app.get("/checksums")
def checksums():
    with transaction() as sql:
        sql.execute("SELECT name, sha256 FROM checksums")
        return sql.fetchall()


@app.put("/uploads/<name>")
def upload(name):
    name = secure_filename(name)
    with tempfile.NamedTemporaryFile(dir=uploads, prefix=".") as draft:
        shutil.copyfileobj(request.stream, draft)
        if request.content_length not in (None, draft.tell()):
            return "the upload was cut off\n", 400
        draft.flush()
        os.fsync(draft.fileno())
        try:
            os.link(draft.name, uploads / name)
        except FileExistsError:
            return "that name is taken\n", 409
    folder = os.open(uploads, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)
    queue.rpush("uploads", name)
    return "", 201


@app.get("/uploads/<name>")
def download(name):
    return send_from_directory(uploads, name)


@app.get("/uploads")
def listing():
    return [(path.name, hashlib.sha256(path.read_bytes()).hexdigest()) for path in uploads.glob("[!.]*")]
