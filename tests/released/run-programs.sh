#!/usr/bin/env bash
# Runs the sample programs of a release, and compares what they print with NAME.out.
#     SOMA=/path/to/soma ./run-programs.sh FOLDER [NAME…]        exits with 0 only when all is the same
# Each runs in an empty folder as app.cell, with NAME.toml in its soma.toml and NAME.py as beside.py. Lines that begin
# with `//$` are commands of the shell, in which `soma` and `python` are those under test, and these are known:
#     serve                         serves the program at $address
#     GET|POST|PUT|HEAD PATH …      a request with options of curl; prints body, status and type
#     status METHOD PATH …          the same; prints the status alone
#     await PATH TEXT               asks until the answer has the text
#     pick EXPRESSION               prints an expression of Python about `it`, the JSON on standard input
# Standard output and exit codes count. RECORD=1 writes NAME.out anew.
set -u
released=$(cd "$(dirname "$0")" && pwd)
here=$(cd "${1:?the folder of the programs}" && pwd) || exit 2
shift
: "${SOMA:?the soma to try, as SOMA=/path/to/soma}"
PYTHON=${PYTHON:-$(dirname "$SOMA")/python}
WORK=$(mktemp -d "${TMPDIR:-/tmp}/programs.XXXXXX")
started=()
. "$released/v0.1.0/data/lib.sh"
export SOMA_CACHE_DIR=${SOMA_CACHE_DIR:-$WORK/cache} NO_COLOR=1 SOMA_DASHBOARD_TOKEN=only-for-this-test
trap 'end_all; rm -rf "$WORK"' EXIT
trap 'exit 130' INT TERM

soma() { timeout 90 "$SOMA" "$@"; }
python() { timeout 90 "$PYTHON" "$@"; }
serve() {
    port=$(free_port)
    address=127.0.0.1:$port
    "$SOMA" serve app.cell -p "$port" --data data >/dev/null 2>log &
    started+=($!)
    wait_ready "$port" 60 || tail -n 5 log
}
request() { ask "$port" "$2" -X "$1" -w '\n%{http_code} %{content_type}\n' "${@:3}"; }
GET() { request GET "$@"; }
POST() { request POST "$@"; }
PUT() { request PUT "$@"; }
HEAD() { ask "$port" "$1" --head -o /dev/null -w '%{http_code}\n'; }
status() { request "$@" -o /dev/null | tail -n 1 | cut -d ' ' -f 1; }
await() {
    local end=$((SECONDS + 30))
    until ask "$port" "$1" | grep -qF -- "$2"; do [ $SECONDS -lt $end ] && sleep 0.2 || return 1; done
}
pick() { python3 -c 'import json, sys; it = json.JSONDecoder().raw_decode(sys.stdin.read())[0]; print(eval(sys.argv[1]))' "$1"; }

failed=0
[ $# -gt 0 ] || set -- "$here"/*.cell
for program in "$@"; do
    name=$(basename "$program" .cell)
    mkdir "$WORK/$name" && cd "$WORK/$name" || exit 2
    grep -v '^//\$ ' "$here/$name.cell" >app.cell
    grep -qs '^\[package\]' "$here/$name.toml" || printf '[package]\nname = "app"\n' >soma.toml
    [ ! -e "$here/$name.toml" ] || cat "$here/$name.toml" >>soma.toml
    [ ! -e "$here/$name.py" ] || cp "$here/$name.py" beside.py
    mapfile -t lines < <(sed -n 's#^//\$ ##p' "$here/$name.cell")
    for line in "${lines[@]}"; do
        echo "\$ $line"
        eval "$line" 2>/dev/null </dev/null || echo "exit $?"
    done >"$WORK/now"
    end_all
    if [ -n "${RECORD:-}" ]; then cp "$WORK/now" "$here/$name.out"; fi
    if diff -u "$here/$name.out" "$WORK/now" >"$WORK/diff"; then echo "ok   $name"; else
        echo "FAIL $name"
        sed 's/^/     /' "$WORK/diff"
        failed=1
    fi
done
exit $failed
