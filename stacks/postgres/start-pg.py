"""Starts Patroni. If no member has a database, pg-1 first takes it from the archive, or creates it.

Patroni would create one whenever etcd is new, even while another member or a backup has the data.
"""
import json
import os
import shutil
import socket
import subprocess
import time
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import yaml

name = socket.gethostname()
config = yaml.safe_load(Path("/patroni.yml").read_text())
data = Path(config["postgresql"]["data_dir"])
draft = data.with_name("draft")
archive = "http://archive:8080/latest"


def read_secret(secret):
    return Path("/run/secrets", secret).read_text().rstrip("\n")


def has_database(member):
    """None: the member does not answer."""
    try:
        with urlopen(f"http://{member}:8008/patroni", timeout=5) as answer:
            return "database_system_identifier" in json.load(answer)
    except OSError:
        return None


def has_archived_copy():
    """None: the archive does not answer, as while its volume waits for a restore."""
    try:
        with urlopen(f"{archive}/base.tar.gz", timeout=5):
            return True
    except OSError as error:
        return False if isinstance(error, HTTPError) and error.code == 404 else None


def run_sql(*statements):
    settings = ["--exit_on_error=on", "--synchronous_commit=local", "--log_min_error_statement=panic"]
    script = "".join(f"{statement};\n\n" for statement in statements)
    command = ["postgres", "--single", "-j", "-D", draft, *settings, "postgres"]
    subprocess.run(command, input=script, text=True, stdout=subprocess.DEVNULL, check=True)


def quote_secret(secret):
    return "'" + read_secret(secret).replace("'", "''") + "'"


def create():
    print("creating an empty database")
    subprocess.run(["initdb", "--data-checksums", "--auth=reject", "--no-instructions", "--no-sync", draft], check=True)
    run_sql(f"CREATE USER app PASSWORD {quote_secret('db_password')}", "CREATE DATABASE app OWNER app")


def restore():
    print("restoring the database from the archive")
    for file, folder in (("base.tar.gz", draft), ("pg_wal.tar.gz", draft / "pg_wal")):
        subprocess.run(["bash", "-o", "pipefail", "-c", f"curl -fsS {archive}/{file} | tar -xzC {folder}"], check=True)


def build(fill):
    """The folder gets its name last, so a start that is cut off begins again."""
    draft.mkdir(mode=0o700)
    fill()
    run_sql(f"ALTER USER postgres PASSWORD {quote_secret('admin_password')}")
    subprocess.run(["sync", "-f", draft], check=True)
    draft.rename(data)
    subprocess.run(["sync", data.parent], check=True)


def build_if_all_are_empty():
    while True:
        answers = {member: has_database(member) for member in ("pg-2", "pg-3")}
        if any(answers.values()):
            return
        answers["archive"] = has_archived_copy()
        silent = [source for source, answer in answers.items() if answer is None]
        if not silent:
            build(restore if answers["archive"] else create)
            return
        print(f"waiting for {', '.join(silent)}, which may have the data")
        time.sleep(2)


def remove_unfinished_copies():
    shutil.rmtree(draft, ignore_errors=True)
    # pg_basebackup writes backup_label first, and pg_control last.
    has_never_run = (data / "backup_label").exists() or not (data / "base").exists()
    if has_never_run and not (data / "global/pg_control").exists():
        shutil.rmtree(data, ignore_errors=True)


def start_patroni():
    admin = {"username": "postgres", "password": read_secret("admin_password")}
    config["name"] = name
    config["restapi"]["connect_address"] = f"{name}:8008"
    config["postgresql"]["connect_address"] = f"{name}:5432"
    config["postgresql"]["authentication"] = {"superuser": admin, "replication": dict(admin)}
    if not data.exists():
        del config["bootstrap"]  # it then waits for a primary to copy
    file = Path("/dev/shm/patroni.yml")
    file.write_text(yaml.safe_dump(config))
    os.execvp("patroni", ["patroni", file])


os.umask(0o077)
remove_unfinished_copies()
if name == "pg-1" and not data.exists():
    build_if_all_are_empty()
start_patroni()
