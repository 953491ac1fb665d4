"""The fields of an answer that count, so that a later version may add others.

python3 view.py calls|history|restored|all < ANSWER
"""

import json
import sys

CALL = ("call", "key", "state", "stored", "due", "tried", "error", "answered")
STEP = ("at", "state", "handler", "by", "node")

text = sys.stdin.read()
try:
    found = json.loads(text)
    if sys.argv[1] == "calls":
        found = sorted(
            ({name: call[name] for name in CALL} for call in found["calls"]),
            key=lambda call: call["call"],
        )
    elif sys.argv[1] == "history":
        found = [
            {
                "state": one["state"],
                "history": [{name: step.get(name) for name in STEP} for step in one["history"]],
            }
            for one in found["found"]
        ]
    elif sys.argv[1] == "restored" and ["monthly", 1] not in found["strong"]["runs"]:
        # A backup of 0.1.0 has no due times of strong cells: that run may be made up for, or not.
        found["strong"]["runs"] = sorted([*found["strong"]["runs"], ["monthly", 1]])
    print(json.dumps(found, indent=1, ensure_ascii=False))
except (ValueError, KeyError, TypeError):
    print(text)
