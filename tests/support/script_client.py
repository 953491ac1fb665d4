"""The `soma` of `script_command.py`: hands its arguments and streams to the test's process."""

import marshal
import os
import signal
import socket
import sys


def main(address, installed, network, *arguments):
    # Scripts kill their nodes, and SIGKILL cannot be passed on. A fork has the test's network.
    if arguments[:1] == ("serve",) or os.readlink("/proc/self/ns/net") != network:
        os.execv(installed, [installed, *arguments])
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as channel:
        channel.connect(address)
        request = marshal.dumps((arguments, os.getcwd(), dict(os.environ)))
        socket.send_fds(channel, [request], [0, 1, 2])
        command = int(channel.recv(32))
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda received, _: os.kill(command, received))
        code = int(channel.recv(32))
    return code if code >= 0 else 128 - code  # as a shell reports a signal


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
