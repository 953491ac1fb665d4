"""How long one request holds up others, for each builtin and operator. Requires Linux.

Each gets the longest inputs that the default limits allow. A stall is the most CPU time that the
node spends while one ping waits. Exit status: 1 if the node rejects an input.
"""

import argparse
import http.client
import re
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import chdir, closing
from functools import partial
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent), str(HERE.parent.parent)]

from request_costs import SOMA, cpu_seconds, print_row, running_rig  # noqa: E402

from tests.compiler.typecheck.argument_trials import MANIFEST  # noqa: E402
from tests.runtime.core.long_inputs import ALL_INPUTS, cases, request_body, served  # noqa: E402

REJECTED = re.compile(r"(html|redirect|is_type)\((\S+, )?x|bind_form\(x")
"""The calls that `soma check` rejects, mostly because a client must not choose the argument."""


def post(port, path, content_type, body):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=600)) as link:
        link.request("POST", path, body, {"Content-Type": content_type})
        response = link.getresponse()
        content = response.read()
    if response.status in (400, 413):
        sys.exit(f"{path}: {content[:300]!r}")
    return response.status


def stall(node, path, body):
    """Return the longest stall of a request in milliseconds, and its status."""
    longest = 0
    with ThreadPoolExecutor(1) as pool:
        request = pool.submit(post, node.server.port, path, *body)
        while wait([request], 0.002).not_done:
            before = cpu_seconds(node.server.pid)
            node.call("/ping")
            longest = max(longest, cpu_seconds(node.server.pid) - before)
    return round(longest * 1000), request.result()


def start(rig, program):
    port = rig.free_port()
    source = program.sources[0].text.replace("host.invalid", f"127.0.0.1:{port}")
    Path("main.cell").write_text(source.replace("[rate_limit", '[POST "/in", public, rate_limit'))
    Path("soma.toml").write_text(MANIFEST)
    Path("rows.csv").write_text("id,name\n1,a\n")
    return rig.serve("main.cell", soma=["env", f"TRIAL_SECRET={'s' * 32}", *SOMA], port=port)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", help="selects by `CODE on INPUT`")
    parser.add_argument("--above", type=int, default=100, help="the shortest stall to list, in ms")
    parser.add_argument("--port", type=int, default=26500, help="the first port to try")
    options = parser.parse_args()
    chosen = [x for x in cases() if re.search(options.pattern, f"{x.body} on {x.input}")]
    chosen = [case for case in chosen if not REJECTED.search(case.body)]
    program, handlers = served(chosen)
    print_row("Code", "Input", "Status", "Stall, ms", header=True)
    with running_rig(options.port) as rig, chdir(rig.folder):
        node = start(rig, program)
        for case in chosen:
            body = request_body(case.input, ALL_INPUTS[case.input][2])
            measure = partial(stall, node, f"/{handlers[case]}", body)
            longest, status = measure()
            if longest > options.above:  # a client that is itself delayed measures too much
                longest = min(longest, measure()[0])
            if longest > options.above:
                print_row(case.body.replace("\n", " "), case.input, status, longest)
    print(f"{len(chosen)} cases")


if __name__ == "__main__":
    main()
