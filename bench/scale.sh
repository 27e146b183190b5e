#!/bin/sh
# Runs three servers with 5,000 simulated nodes and 150,000 pods on this machine, takes a server and 100 nodes away, and prints a
# table of time, CPU and memory with a verdict. docs/scale.md has the method; --help lists the sizes and time limits.
#
#   bench/scale.sh --out=scale.md
#   bench/scale.sh --nodes=200 --pods=3000 --silent=20 --zones=10
# KEELSON_BENCH_PROGRAM or KEELSON_BIN names a built keelson to measure; without them, this clone is built.
set -eu

root=$(cd "$(dirname "$0")/.." && pwd)
keelson=${KEELSON_BENCH_PROGRAM:-${KEELSON_BIN:-}}
case " $* " in
  *" -h "* | *" --help "*) exec python3 -B "$root/bench/scale/main.py" --help ;;
esac
if [ -z "$keelson" ]; then
  caller=$PWD
  cd "$root"
  . scripts/lib/common.sh
  ensure_toolchain
  ensure_built_rocksdb
  use_shared_target
  KEELSON_GIT_SHA=$(git_commit) cargo build --release --package keelson
  keelson=$(realpath "$(target_dir)/release/keelson")
  cd "$caller"
fi

# Simulated pods have invented addresses that may belong to real hosts, so the network has only a loopback device. The servers end
# with the first process of their PID namespace, however that ends.
exec unshare --map-root-user --net --pid --mount-proc --kill-child sh -c 'ip link set lo up && exec "$@"' sh \
  python3 -B "$root/bench/scale/main.py" --keelson="$(realpath "$keelson")" "$@"
