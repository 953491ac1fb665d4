#!/usr/bin/env bash
# Opens the data of version 0.1.0 with another version of Soma, and compares
# every answer with what the released version gave.
#
#     SOMA=/path/to/soma ./open-released.sh [STAGE…]      stages: see STAGES below; without any, all
#
# Exits with 0 only when everything is there. Works on a copy; at most LIMIT seconds (default 300).
# DATA names a folder with released.tar.xz unpacked, to be used instead;
# PATIENCE the seconds for what
# has to happen by itself (40); RECORD=1 writes what expected/ lacks (with the released version only).
set -u
STAGES=(rebuild one-stopped one-killed one-backup three-stopped three-killed three-backup)
here=$(cd "$(dirname "$0")" && pwd)
: "${SOMA:?the soma to try, as SOMA=/path/to/soma}"
LIMIT=${LIMIT:-300}
WORK=$(mktemp -d "${TMPDIR:-/tmp}/released.XXXXXX")
started=()
failed=0
. "$here/lib.sh"
export RELEASED_PHASE=open SOMA_DASHBOARD_TOKEN=only-for-this-test SOMA_CACHE_DIR=${SOMA_CACHE_DIR:-$WORK/cache}
trap 'end_all; rm -rf "$WORK"' EXIT
trap 'exit 130' INT TERM

if [ -n "${DATA:-}" ]; then cp -r "$DATA/." "$WORK"; else tar -xJf "$here/released.tar.xz" -C "$WORK"; fi || exit 2
cp -r "$here/programs" "$WORK" || exit 2

fail() { echo "FAIL $*"; failed=1; }
history() { ask "$1" "/__soma/entity/$2" -H "Soma-Dashboard-Token: $SOMA_DASHBOARD_TOKEN"; }
calls() { "$SOMA" calls list "127.0.0.1:$1" --json 2>&1; }

# name, file of expected/, view (see view.py), then a command that prints the answer. `soon` asks until it fits.
compare() { patience=0 soon "$@"; }
soon() {
    local name=$1 file=$here/expected/$2.json view=$3 end=$((SECONDS + ${patience:-${PATIENCE:-40}}))
    shift 3
    if [ -n "${RECORD:-}" ] && [ ! -e "$file" ]; then
        [ -n "${patience:-}" ] || sleep 10
        "$@" | python3 "$here/view.py" "$view" >"$file"
    fi
    while true; do
        "$@" | python3 "$here/view.py" "$view" >"$WORK/answer"
        python3 "$here/../../data/same.py" "$name" "$file" "$WORK/answer" >"$WORK/verdict" && break
        [ $SECONDS -lt $end ] || { failed=1 && break; }
        sleep 0.5
    done
    cat "$WORK/verdict"
}

gives() { # name, status and body, port, path, curl options
    local name=$1 wanted=$2 found
    shift 2
    found=$(ask "$@" -o "$WORK/body" -D "$WORK/head" -w '%{http_code} ')$(od -An -c -v "$WORK/body" | tr -d ' \n')
    if [[ $found == "$wanted"* ]]; then echo "ok   $name"; else fail "$name: expected $wanted, got ${found:0:200}"; fi
}
kept() { # the same, of a request that was answered long ago
    gives "$@"
    grep -qi '^idempotent-replayed: true' "$WORK/head" || fail "$1: ran again, or was refused"
}

start() { # log, program, arguments of serve
    local log=$WORK/$1.log program=$2
    shift 2
    "$SOMA" serve "$program" "$@" --quiet 2>"$log" &
    started+=($!)
}

ready() { # port, log
    wait_ready "$1" 60 && return 0
    fail "$2: not ready within 60 s, or ended"
    tail -n 15 "$WORK/$2.log" | sed 's/^/     | /'
    return 1
}

one() { # name, data, program
    local name=$1 port id mark
    port=$(free_port)
    start "$name" "$3" -p "$port" --data "$2"
    ready "$port" "$name" || { end_all; return; }
    compare "$name: tables on disk, questions, ttl" one-tables all ask "$port" /tables
    compare "$name: Bytes" one-kinds all ask "$port" /kinds
    for id in h1 h2; do compare "$name: history of $id" "one-$id" history history "$port" "$id"; done
    gives "$name: session" '200 ["ann",["clerk","operator"]]' "$port" /who -H "Cookie: $(cat "$WORK/said/one.cookie")"
    gives "$name: API key" '200 ["till",["clerk"]]' "$port" /who -H "X-API-Key: $API_KEY"
    gives "$name: nobody" 401 "$port" /who
    gives "$name: password" 200 "$port" /login -d '{"name": "zoë", "password": "пароль 🙂"}'
    gives "$name: wrong password" 401 "$port" /login -d '{"name": "ann", "password": "tea"}'
    mark=$(python3 -c 'import hmac, os; print(hmac.digest(os.environb[b"RELEASED_HOOK"], b"{\"n\": 7}", "sha256").hex())')
    gives "$name: webhook" '200 {"result":7}' "$port" /hook -d '{"n": 7}' -H "X-Hub-Signature-256: sha256=$mark"
    kept "$name: kept answer" '201 {"id":"c1","total":5}' "$port" /charge -H 'Idempotency-Key: first' -d '{"id": "c1", "amount": 5}'
    kept "$name: kept Bytes" '200 211PNG377\0' "$port" /photo/p1 -X POST -H 'Idempotency-Key: photo'
    gives "$name: charged once" '200 {"result":6}' "$port" /charged
    soon "$name: what was overdue has run, once" one-overdue all ask "$port" /happened
    soon "$name: the other calls wait" one-calls calls calls "$port"
    "$SOMA" calls retry "127.0.0.1:$port" --all >/dev/null || fail "$name: soma calls retry"
    gives "$name: cancel" 200 "$port" /take_back -X POST
    soon "$name: what was given up runs, with its key" one-retried all ask "$port" /happened
    soon "$name: the distant calls are left" one-left calls calls "$port"
    end_all
    start "$name" "$3" -p "$port" --data "$2" # and once more, after this version has written
    if ready "$port" "$name"; then
        compare "$name: tables, opened again" one-tables all ask "$port" /tables
        compare "$name: nothing runs again" one-retried all ask "$port" /happened
    fi
    end_all
}

fresh_ids() { # name, ports: ids that all nodes give out are new, and none comes twice
    local name=$1 port
    shift
    for port in "$@" "$@"; do ask "$port" /ids -X POST; echo; done | cat - "$WORK/said/three-ids.jsonl" | python3 -c '
import json, sys
for ids in zip(*map(json.loads, sys.stdin)):
    if len(set(ids)) < 9:
        sys.exit(f"{ids[:6]}, when {ids[6:]} were given before")' 2>"$WORK/ids" && echo "ok   $name" && return
    fail "$name: six new ids, got $(tail -n 1 "$WORK/ids")"
}

three() { # name, folder with n1 n2 n3, program
    local name=$1 folder=$2 program=$3 ports=() i id port join=() runs=all
    [ "$name" != three-backup ] || runs=restored
    for i in 1 2 3; do
        ports+=("$(free_port)")
        start "$name-$i" "$program" -p "${ports[-1]}" --data "$folder/n$i" ${join[@]+"${join[@]}"}
        join=(--join "127.0.0.1:${ports[0]}")
    done
    for i in 1 2 3; do ready "${ports[$((i - 1))]}" "$name-$i" || { end_all; return; }; done
    for i in 1 2 3; do
        port=${ports[$((i - 1))]}
        soon "$name: tables at node $i" three-tables all ask "$port" /tables
        for id in pay1 box1; do soon "$name: history of $id at node $i" "three-$id" history history "$port" "$id"; done
        gives "$name: session at node $i" '200 ["ann",["clerk"]]' "$port" /who -H "Cookie: $(cat "$WORK/said/three.cookie")"
        kept "$name: kept answer at node $i" '201 {"id":"a1","balance":5}' "$port" /pay -H 'Idempotency-Key: first' -d '{"id": "a1", "amount": 5}'
        soon "$name: what was overdue has run, at node $i" three-overdue "$runs" ask "$port" /happened
        gives "$name: node $i takes writes" 200 "$port" "/write/w$i" -X POST
    done
    for i in 2 1 3; do
        gives "$name: a retry at node $i runs once" '201 {"id":"retried","balance":7}' "${ports[$((i - 1))]}" /pay -H 'Idempotency-Key: new' -d '{"id": "retried", "amount": 7}'
    done
    gives "$name: password" 200 "${ports[2]}" /login -d '{"name": "ann", "password": "tea with milk"}'
    soon "$name: the other calls wait" three-calls calls calls "${ports[1]}"
    "$SOMA" calls retry "127.0.0.1:${ports[1]}" --all >/dev/null || fail "$name: soma calls retry"
    for i in 1 2 3; do
        port=${ports[$((i - 1))]}
        soon "$name: what was given up has run, at node $i" three-retried "$runs" ask "$port" /happened
        soon "$name: node $i has what the next one wrote" three-written all ask "$port" "/written/w$((i % 3 + 1))"
    done
    fresh_ids "$name: next_id goes on" "${ports[@]}"
    end_all
}

run_stage() {
    local one=$WORK/programs/one/app.cell three=$WORK/programs/three/app.cell
    case $1 in
        rebuild) # `soma build` into a folder that the released version has written
            cp -r "$WORK/dist-one" "$WORK/rebuilt"
            if "$SOMA" build "$one" -o "$WORK/rebuilt" --package released_desk >"$WORK/answer" 2>&1; then
                echo "ok   $1"
            else
                fail "$1: $(tail -n 1 "$WORK/answer")"
            fi
            ;;
        one-stopped | one-killed) cp -r "$WORK/$1" "$WORK/copy-$1" && one "$1" "$WORK/copy-$1" "$one" ;;
        one-backup)
            "$SOMA" restore "$WORK/one.backup" --data "$WORK/restored-one" >/dev/null || { fail "$1: restore"; return; }
            cp "$WORK/one-stopped/"{soma,session}.key "$WORK/restored-one/"
            one "$1" "$WORK/restored-one" "$one"
            ;;
        three-stopped | three-killed) cp -r "$WORK/$1" "$WORK/copy-$1" && three "$1" "$WORK/copy-$1" "$three" ;;
        three-backup)
            "$SOMA" restore "$WORK/three.backup" --data "$WORK/restored-three/n1" >/dev/null || { fail "$1: restore"; return; }
            cp "$WORK/three-stopped/n1/soma.key" "$WORK/restored-three/n1/"
            three "$1" "$WORK/restored-three" "$three"
            ;;
        *) fail "no such stage: $1 (there are ${STAGES[*]})" ;;
    esac
}

[ $# -gt 0 ] || set -- "${STAGES[@]}"
for stage in "$@"; do
    if [ $SECONDS -ge "$LIMIT" ]; then fail "$stage: no time left of $LIMIT s"; continue; fi
    run_stage "$stage"
done
if [ $failed = 0 ]; then echo "all data of 0.1.0 are there"; else echo "NOT all data of 0.1.0 are there"; fi
exit $failed
