"""Starts etcd. Three empty members found a cluster, and a single one replaces its lost predecessor.

An empty member must not go on under its old id, because it has forgotten what it confirmed.
"""
import json
import os
import socket
import subprocess
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from urllib.request import urlopen

name = socket.gethostname()
urls = {member: f"http://{member}:2380" for member in ("etcd-1", "etcd-2", "etcd-3")}
peers = [member for member in urls if member != name]
data = Path("/data/etcd")


class NoMembers(BaseHTTPRequestHandler):
    """Answers in etcd's place until that starts, so that peers can tell empty from unreachable."""

    def do_GET(self):
        self.send_response(200 if self.path == "/members" else 503)
        self.end_headers()
        self.wfile.write(b"[]")

    def log_message(self, *_):
        pass


def find_self(members):
    """A founder has a name from the start. Any member has a name and clientURLs once it has run."""
    return next((member for member in members if urls[name] in member["peerURLs"]), {})


def is_founding(peer):
    with urlopen(f"{urls[peer]}/members", timeout=5) as answer:
        members = json.load(answer)
    own = find_self(members)
    return not members or ("name" in own and "clientURLs" not in own)


def call_member_api(*args):
    endpoints = ",".join(f"{peer}:2379" for peer in peers)
    return json.loads(subprocess.check_output(["etcdctl", "--endpoints", endpoints, "-w", "json", "member", *args]))


def replace_predecessor():
    """It needs both peers, and is safe to repeat."""
    own = find_self(call_member_api("list")["members"])
    if "clientURLs" in own:
        call_member_api("remove", f"{own['ID']:x}")
    if "clientURLs" in own or not own:
        call_member_api("add", name, "--peer-urls", urls[name])


def prepare_first_start():
    """Returns the state of the cluster, in etcd's words."""
    Thread(target=ThreadingHTTPServer(("", 2380), NoMembers).serve_forever, daemon=True).start()
    while True:
        try:
            if all(is_founding(peer) for peer in peers):
                return "new"
            replace_predecessor()
            return "existing"
        except (OSError, ValueError, subprocess.CalledProcessError) as error:
            print(f"waiting for {' and '.join(peers)}: {error}")
            time.sleep(1)


state = "existing" if any(data.glob("member/wal/*.wal")) else prepare_first_start()
os.execvp("etcd", [
    "etcd",
    f"--name={name}",
    f"--data-dir={data}",
    "--listen-client-urls=http://0.0.0.0:2379",
    "--listen-peer-urls=http://0.0.0.0:2380",
    f"--advertise-client-urls=http://{name}:2379",
    f"--initial-advertise-peer-urls={urls[name]}",
    "--initial-cluster=" + ",".join(f"{member}={url}" for member, url in urls.items()),
    f"--initial-cluster-state={state}",
])
