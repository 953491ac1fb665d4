#!/usr/bin/env bash
# Builds members of etcd that the system has no package of, for tests/backends/etcd: from their Go modules.
#     build_members.sh [VERSION …]      for instance v3.5.21; each lies in ~/.cache/soma-tests then
set -euo pipefail
cache=${XDG_CACHE_HOME:-$HOME/.cache}/soma-tests
[ $# -gt 0 ] || set -- v3.5.21 v3.6.5
for version in "$@"; do
  short=${version#v}
  folder=$cache/etcd-${short%.*}
  [ -x "$folder/etcd" ] && continue
  source=$(mktemp -d)
  trap 'rm -rf "$source"' EXIT
  cat >"$source/main.go" <<'GO'
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
GO
  mkdir -p "$folder"
  (
    cd "$source"
    go mod init member
    go get "go.etcd.io/etcd/server/v3@$version"
    go build -o "$folder/etcd.new" .
    mv "$folder/etcd.new" "$folder/etcd"
  ) >"$folder/build.log" 2>&1 || { tail -n 5 "$folder/build.log" >&2; exit 1; }
done
