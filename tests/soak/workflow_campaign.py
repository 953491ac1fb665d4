"""Compares random workflows with their sequential reading, under kills, losses and a deploy.

Each seed also checks that inserting steps changes no value.
"""

import argparse
import sys
from pathlib import Path

sys.path += [
    str(Path(__file__).resolve().parents[1] / name)
    for name in ("", "workflows", "migrations", "model", "etcd", "postgres", "simulation")
]

from model_backends import BACKENDS
from step_law import check_step_law
from workflow_trial import LAW_BACKENDS, check_law


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=int, nargs="?", default=50)
    parser.add_argument("first", type=int, nargs="?", default=0)
    parser.add_argument("--backend", action="append", choices=BACKENDS)
    options = parser.parse_args()
    for backend in options.backend or LAW_BACKENDS:
        for seed in range(options.first, options.first + options.seeds):
            print(f"{backend}, seed {seed}", flush=True)
            check_law(seed, backend)
            check_step_law(seed, backend)
    print("the laws hold")


if __name__ == "__main__":
    main()
