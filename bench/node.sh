#!/bin/sh
# Compares Keelson's node agent with the real kubelet and kube-proxy on this machine, and prints a table. Needs root.
#
# Each runs 50 pods behind ten services, in a world of its own (tests/node/world), for about two minutes.
#   one pod     median time from binding to Running of five pods, started one at a time on the full node
#   at once     the same for the pods that were created together: median, and the last of them
#   memory      resident, and the part of it that is not files; without containerd and its shims
#   idle CPU    percent of one core over a minute, of the agent and of containerd
# KEELSON_BENCH_PODS and KEELSON_BENCH_IDLE_SECONDS change the numbers. KEELSON_BENCH_PROGRAM names a built keelson to measure;
# without it, this clone is built. KEELSON_TEST_KUBELET and KEELSON_TEST_KUBE_PROXY name other peers than the pinned ones.
set -eu

KEELSON_BIN=${KEELSON_BENCH_PROGRAM:+$(realpath "$KEELSON_BENCH_PROGRAM")}
cd "$(dirname "$0")/.."
. scripts/lib/common.sh
tests/node/world true
ensure_toolchain
if [ -z "$KEELSON_BIN" ]; then ensure_built_rocksdb; else ensure_rocksdb; fi
use_shared_target
if [ -z "$KEELSON_BIN" ]; then
  KEELSON_GIT_SHA=$(git_commit) cargo build --release --package keelson
  KEELSON_BIN=$(target_dir)/release/keelson
fi
KEELSON_GIT_SHA=$(git_commit)
export KEELSON_GIT_SHA KEELSON_BIN
tests/peers/build.sh kubectl >/dev/null
[ -n "${KEELSON_TEST_KUBELET:-}" ] || tests/peers/build.sh kubelet >/dev/null
[ -n "${KEELSON_TEST_KUBE_PROXY:-}" ] || tests/peers/build.sh kube-proxy >/dev/null

if ! output=$(tests/node/stage cargo test --workspace --profile checked --test node bench:: -- --ignored --test-threads=1 --nocapture); then
  printf '%s\n' "$output" >&2
  exit 1
fi
echo '| node | one pod | at once: median | at once: last | memory | not files | idle CPU | idle CPU of containerd |'
echo '|---|---|---|---|---|---|---|---|'
printf '%s\n' "$output" | grep '^| '
