"""Standard streams of a process that was started without them."""

import os
import sys


def replace_closed_streams() -> None:
    """Connect closed standard streams to the null device.

    Python sets them to None, and the next file that is opened would take their descriptor and
    receive whatever a library or a child process prints.
    """
    for name, mode in (("stdin", "r"), ("stdout", "w"), ("stderr", "w")):
        if getattr(sys, name) is None:
            # In this order, each takes the lowest free descriptor, which is its own.
            stream = open(os.devnull, mode, encoding="utf-8")  # noqa: SIM115
            os.set_inheritable(stream.fileno(), True)
            setattr(sys, name, stream)
