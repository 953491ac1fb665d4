#!/usr/bin/env bash
# Runs the programs of this folder with a version of Soma, and compares what they print with NAME.out.
#     SOMA=/path/to/soma ./run.sh [NAME…]        exits with 0 only when all is the same
# A program names its commands in lines that begin with `//$`: those of soma without the file (`run`, `run total 3`,
# `test`, `verify` …), or requests to the program, which is served for them (`GET /path`, `POST /path BODY`).
# Standard output and exit codes count; of an answer the status and the body. RECORD=1 writes NAME.out anew.
set -u
here=$(cd "$(dirname "$0")" && pwd)
: "${SOMA:?the soma to try, as SOMA=/path/to/soma}"
WORK=$(mktemp -d "${TMPDIR:-/tmp}/programs.XXXXXX")
server=
export SOMA_CACHE_DIR=${SOMA_CACHE_DIR:-$WORK/cache} NO_COLOR=1
trap 'stop; rm -rf "$WORK"' EXIT
trap 'exit 130' INT TERM
cp -r "$here"/* "$WORK"
cd "$WORK" || exit 2

stop() {
    [ -n "$server" ] || return
    kill "$server" 2>/dev/null
    for _ in $(seq 100); do kill -0 "$server" 2>/dev/null || break; sleep 0.1; done
    kill -9 "$server" 2>/dev/null
    wait "$server" 2>/dev/null
    server=
}
serve() { # program
    port=$(python3 "$here/../../support/ports.py")
    "$SOMA" serve "$1" -p "$port" --data "$WORK/data-$1" --quiet 2>"$WORK/log" &
    server=$!
    for _ in $(seq 300); do
        [ "$(curl -s -o /dev/null -w '%{http_code}' "http://127.0.0.1:$port/__soma/ready")" = 200 ] && return
        kill -0 "$server" 2>/dev/null || break
        sleep 0.1
    done
    tail -n 5 "$WORK/log"
}
request() { # method, path, body
    local more=()
    [ -z "${3:-}" ] || more=(--data-binary "$3")
    curl -sS --max-time 20 -X "$1" -w '\n%{http_code} %{content_type}\n' "${more[@]}" "http://127.0.0.1:$port$2"
}

failed=0
[ $# -gt 0 ] || set -- "$here"/*.cell
for program in "$@"; do
    name=$(basename "$program" .cell)
    rm -rf .soma_data
    while read -r line; do
        echo "\$ $line"
        read -r command rest <<<"$line"
        case $command in
            GET | POST | PUT | DELETE)
                [ -n "$server" ] || serve "$name.cell"
                request "$command" "${rest%% *}" "$([ "$rest" = "${rest#* }" ] || echo "${rest#* }")"
                ;;
            wait) sleep "$rest" ;;
            *)
                eval "timeout 60 '$SOMA' $command $name.cell $rest" 2>/dev/null
                echo "exit $?"
                ;;
        esac
    done < <(sed -n 's#^//\$ ##p' "$name.cell") >"$name.now"
    stop
    if [ -n "${RECORD:-}" ]; then cp "$name.now" "$here/$name.out"; fi
    if diff -u "$here/$name.out" "$name.now" >"$name.diff"; then echo "ok   $name"; else
        echo "FAIL $name"
        sed 's/^/     /' "$name.diff"
        failed=1
    fi
done
exit $failed
