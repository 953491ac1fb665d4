"""A client of the Debug Adapter Protocol, which talks to debugpy as an editor does."""

import json
import subprocess
import sys
from itertools import count


class DebugClient:
    """Launches a configuration with breakpoints, which are lists of lines by path."""

    def __init__(self, configuration, breakpoints, python=sys.executable):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self._adapter = subprocess.Popen([python, "-m", "debugpy.adapter"], **pipes)
        self._numbers = count(1)
        self._events = []
        self.output = ""
        self.request("initialize", adapterID="debugpy", pathFormat="path")
        self._send("launch", {**configuration, "console": "internalConsole"})
        self.event("initialized")
        for path, lines in breakpoints.items():
            self.set_breakpoints(path, lines)
        self.request("configurationDone")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.request("disconnect", terminateDebuggee=True)
        self._adapter.communicate(timeout=60)

    def set_breakpoints(self, path, lines):
        wanted = [{"line": line} for line in lines]
        response = self.request("setBreakpoints", source={"path": str(path)}, breakpoints=wanted)
        assert [given["line"] for given in response["breakpoints"] if given["verified"]] == lines

    def next_stop(self):
        """Wait for a stop, and return its path, its line and its variables."""
        self._thread = self.event("stopped")["threadId"]
        frame = self.request("stackTrace", threadId=self._thread)["stackFrames"][0]
        self.frame = frame["id"]
        scope = self.request("scopes", frameId=self.frame)["scopes"][0]["variablesReference"]
        variables = self.request("variables", variablesReference=scope)["variables"]
        return frame["source"]["path"], frame["line"], {v["name"]: v["value"] for v in variables}

    def resume(self, how="continue"):
        self.request(how, threadId=self._thread)

    def request(self, command, **arguments):
        number = self._send(command, arguments)
        while (message := self.receive()).get("request_seq") != number:
            pass
        assert message["success"], message
        return message.get("body")

    def event(self, name):
        while not (events := [event for event in self._events if event["event"] == name]):
            assert self.receive().get("event") != "terminated", self.output
        self._events.remove(events[0])
        return events[0].get("body")

    def receive(self):
        length = int(self._adapter.stdout.readline().split(b":")[1])
        self._adapter.stdout.readline()
        message = json.loads(self._adapter.stdout.read(length))
        if message.get("event") == "output":
            self.output += message["body"]["output"]
        elif message["type"] == "event":
            self._events.append(message)
        return message

    def _send(self, command, arguments):
        number = next(self._numbers)
        message = {"seq": number, "type": "request", "command": command, "arguments": arguments}
        body = json.dumps(message).encode()
        self._adapter.stdin.write(b"Content-Length: %d\r\n\r\n%b" % (len(body), body))
        self._adapter.stdin.flush()
        return number
