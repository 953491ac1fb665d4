"""Closed-loop clients that post `{"at": now}` to a path N times in total.

`send.py PORT PATH N CLIENTS` exits after the last response. A status of 400 or more is an error.
"""

import sys
import threading
import time
from http.client import HTTPConnection


def send(port: int, path: str, times: int) -> None:
    """Send requests sequentially on one connection."""
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    headers = {"Content-Type": "application/json"}
    for _ in range(times):
        body = b'{"at": %d}' % (time.time() * 1000)
        connection.request("POST", path, body, headers)
        answer = connection.getresponse()
        text = answer.read()
        if answer.status >= 400:
            raise SystemExit(f"{answer.status}: {text.decode()}")
    connection.close()


def main(port: int, path: str, times: int, clients: int) -> None:
    """Run all clients concurrently."""
    threads = [
        threading.Thread(target=send, args=(port, path, times // clients)) for _ in range(clients)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
