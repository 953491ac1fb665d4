# Servers on free ports, ended by their process ids. To be sourced; wants `started=()`.

support=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../support" && pwd)
free_port() { python3 "$support/ports.py"; }

end_all() {
    local one
    for one in "${started[@]}"; do kill "$one" 2>/dev/null || true; done
    for one in "${started[@]}"; do
        for _ in $(seq 150); do kill -0 "$one" 2>/dev/null || break; sleep 0.1; done
        kill -9 "$one" 2>/dev/null || true
        wait "$one" 2>/dev/null || true
    done
    started=()
}

ask() { # port path [curl options]: the body, "" when there is no answer
    local port=$1 path=$2
    shift 2
    curl -sS --max-time 30 "$@" "http://127.0.0.1:$port$path" 2>/dev/null
}

wait_ready() { # port seconds; gives up at once when the server started last has ended
    local end=$((SECONDS + $2))
    until [ "$(curl -s -o /dev/null -w '%{http_code}' --max-time 5 "http://127.0.0.1:$1/__soma/ready")" = 200 ]; do
        [ $SECONDS -lt $end ] && kill -0 "${started[-1]}" 2>/dev/null || return 1
        sleep 0.2
    done
}
