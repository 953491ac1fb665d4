"""Edits programs at random under the language server: python -m tests.soak.edit_documents EDITS"""

import sys

from tests.compiler.lsp.random_edits import EXAMPLES, survive


def main() -> None:
    edits = int(sys.argv[1]) if len(sys.argv) > 1 else 10_000
    for number, path in enumerate(EXAMPLES):
        survive(path, edits // len(EXAMPLES) + 1, number, 5)
        print(f"{path.parent.name}: no crash", flush=True)


if __name__ == "__main__":
    main()
