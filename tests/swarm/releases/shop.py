"""A web server that sends itself requests. RELEASE selects its behavior."""

import http.client
import http.server
import logging
import os
import random
import socket
import string
import struct
import threading
import time

RELEASE = os.environ["RELEASE"]
logging.basicConfig(level="INFO", format="%(asctime)s - %(name)s - %(levelname)s - %(message)s")
log = logging.getLogger("shop")


def ping_database():
    """Logs in to PostgreSQL and out again."""
    with socket.create_connection((os.environ["DB_HOST"], 5432), timeout=1) as connection:
        login = b"\0\3\0\0user\0app\0database\0postgres\0\0"
        connection.sendall(struct.pack("!I", len(login) + 4) + login)
        response = connection.recv(4096)
        if not response.startswith(b"R"):
            raise ConnectionError("the database rejected the login")
        while not response.endswith(b"Z\0\0\0\5I") and (chunk := connection.recv(4096)):
            response += chunk
        connection.sendall(b"X\0\0\0\4")


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        number = int(self.path[1:])
        if RELEASE == "tenth-fails" and number % 10 == 0:
            return {"cart": number}["price"]
        if number % 3 == 0:
            log.error("no thumbnail for product %d", random.randrange(10**6))
            log.error("login failed for %s", "".join(random.choices(string.ascii_lowercase, k=6)))
        if "DB_HOST" in os.environ and number % 3 == 0:
            try:
                ping_database()
            except OSError:
                log.exception("query failed")
        self.send_response(200)
        self.end_headers()


log.info("starting")
if RELEASE == "warms-up":
    for attempt in range(5):
        log.error("the cache is cold, attempt %d", attempt)
        time.sleep(0.2)
server = http.server.HTTPServer(("", 8080), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
for number in range(1, 10**6):
    client = http.client.HTTPConnection("127.0.0.1", 8080)
    try:
        client.request("GET", f"/{number}")
        client.getresponse()
    except OSError:
        pass
    client.close()
    time.sleep(0.25)
