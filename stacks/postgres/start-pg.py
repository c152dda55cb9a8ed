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
secrets = {"postgres": "admin_password", "app": "db_password"}

# Patroni keeps each address for ten minutes, and has no setting for that. But a new task has a new address, and a
# replica that cannot reach the other one is not elected. If a lookup fails, Patroni still takes the last address.
patroni_with_fresh_addresses = """
from functools import partialmethod
from patroni.__main__ import main
from patroni.dcs.etcd import DnsCachingResolver

DnsCachingResolver.__init__ = partialmethod(DnsCachingResolver.__init__, cache_time=2)
main()
"""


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
    hide_passwords = ["--log_min_error_statement=panic", "--log_error_verbosity=terse"]
    settings = ["--exit_on_error=on", "--synchronous_commit=local", *hide_passwords]
    script = "".join(f"{statement};\n\n" for statement in statements)
    command = ["postgres", "--single", "-j", "-D", draft, *settings, "postgres"]
    subprocess.run(command, input=script, text=True, stdout=subprocess.DEVNULL, check=True)


def quote(text):
    return "'" + text.replace("'", "''") + "'"


def set_passwords():
    """An archived copy has the passwords of its day, and its owner may have dropped the user app."""
    changes = (f"ALTER USER {user} PASSWORD {quote(read_secret(secret))}" for user, secret in secrets.items())
    run_sql(*("DO " + quote(f"BEGIN {change}; EXCEPTION WHEN undefined_object THEN END") for change in changes))


def write_password_file():
    """Lets psql and pg_restore reach the primary from this container while their input is a file."""
    with open(os.environ["PGPASSFILE"], "w") as file:
        for user, secret in secrets.items():
            password = read_secret(secret).replace("\\", "\\\\").replace(":", "\\:")
            print(f"primary:*:*:{user}:{password}", file=file)


def create():
    print("creating an empty database")
    options = ["--locale=en_US.utf8", "--data-checksums", "--auth=reject", "--no-instructions", "--no-sync"]
    subprocess.run(["initdb", *options, draft], check=True)
    run_sql("CREATE USER app", "CREATE DATABASE app OWNER app")


def restore():
    print("restoring the database from the archive")
    for file, folder in (("base.tar.gz", draft), ("pg_wal.tar.gz", draft / "pg_wal")):
        subprocess.run(["bash", "-o", "pipefail", "-c", f"curl -fsS {archive}/{file} | tar -xzC {folder}"], check=True)


def build(fill):
    """The folder gets its name last, so a start that is cut off begins again."""
    draft.mkdir(mode=0o700)
    fill()
    set_passwords()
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
    os.execvp("python3", ["python3", "-c", patroni_with_fresh_addresses, file])


os.umask(0o077)
write_password_file()
remove_unfinished_copies()
if name == "pg-1" and not data.exists():
    build_if_all_are_empty()
start_patroni()
