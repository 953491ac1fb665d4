#!/usr/bin/env bash
# Opens the data of the released version 0.5.0 with another version of Soma, and compares every value.
#     SOMA=/path/to/soma ./open-released.sh [STAGE…]      exits with 0 only when everything is there
# Works on a copy. PATIENCE is the time in seconds that waiting runs get (90).
set -u
: "${SOMA:?the soma to try, as SOMA=/path/to/soma}"
STAGES=(killed cluster database backup-to-database)
[ $# -gt 0 ] || set -- "${STAGES[@]}"
failed=0
for stage in "$@"; do
    if said=$(python3 -B "$(dirname "$0")/released.py" "$stage" 2>&1); then echo "ok   $stage"; else
        echo "FAIL $stage: $said"
        failed=1
    fi
done
if [ $failed = 0 ]; then echo "all data of 0.5.0 are there"; else echo "NOT all data of 0.5.0 are there"; fi
exit $failed
