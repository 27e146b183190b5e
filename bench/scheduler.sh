#!/bin/sh
# The profile `scheduler` of bench/compare.sh, which calls this. docs/benchmarks-scheduler.md has the method.
#
# usage: bench/scheduler.sh PROGRAM [options of `keelson bench scheduler compare`]
# KEELSON_BENCH_KUBE_SCHEDULER names a built kube-scheduler and KEELSON_BENCH_CASES upstream's folder scheduler_perf; without
# them, both come from the pinned Go module. KEELSON_BENCH_OUT as for bench/compare.sh.
set -eu

keelson=$(realpath "${1:?usage: bench/scheduler.sh PROGRAM [options]}")
shift
cd "$(dirname "$0")/.."

chosen=
previous=
for argument; do
  shift
  case $previous=$argument in
    *=-h | *=--help) exec "$keelson" bench scheduler compare --help ;;
    *=--rows | *=--rows=* | *=--only | *=--only=*) chosen=yes ;;
    --size=published | *=--size=published) ;;
    --size=* | *=--size=*)
      : "${KEELSON_BENCH_OUT:?figures of this size would replace the published ones; name a folder for them}"
      ;;
  esac
  case $previous=$argument in
    --profile=* | *=--profile | *=--profile=*) ;;
    *) set -- "$@" "$argument" ;;
  esac
  previous=$argument
done

theirs=${KEELSON_BENCH_KUBE_SCHEDULER:-$(tests/peers/build.sh kube-scheduler)}
cases=${KEELSON_BENCH_CASES:-}
if [ -z "$cases" ]; then
  module=$(cd tests/peers/kubernetes && go mod download k8s.io/kubernetes && go list -m -f '{{.Dir}}' k8s.io/kubernetes)
  cases=$module/test/integration/scheduler_perf
fi

data=${KEELSON_BENCH_OUT:-bench/report}
mkdir -p "$data"
name=$data/benchmarks-scheduler
# A whole comparison begins anew; chosen rows replace theirs, and their command joins the description.
[ -n "$chosen" ] || rm -f "$name.csv"
if [ ! -f "$name.csv" ]; then
  {
    echo "Linux $(uname -r), $(nproc) cores ($(sed -n 's/^model name[^:]*: //p' /proc/cpuinfo | head -n 1))."
    echo "Versions: $("$keelson" version | head -n 1); $("$theirs" --version)."
    echo "Raw figures of every run: \`bench/report/benchmarks-scheduler.csv\`. Commands:"
    echo
  } > "$name.about"
fi
echo "- $(date -u +%Y-%m-%d), commit $(git rev-parse --short HEAD): \`bench/compare.sh --profile scheduler${*:+ $*}\`" >> "$name.about"

# An interrupted run must not leave its data in memory.
memory=$(mktemp -d /dev/shm/keelson-bench-XXXXXX)
trap 'rm -rf "$memory"' EXIT
trap 'exit 130' INT TERM

# The network has only a loopback device, so that nothing reaches the invented nodes' or Services' addresses.
status=0
unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh \
  taskset -c 0 "$keelson" bench scheduler compare --keelson "$keelson" --kube-scheduler "$theirs" --cases "$cases" \
  --server-cores 0 --scheduler-cores 1 --directory "$memory" --csv "$name.csv" "$@" || status=$?
bench/report.sh "$keelson"
exit $status
