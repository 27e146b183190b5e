#!/bin/sh
# Compares Keelson with a real etcd on this machine and rewrites docs/benchmarks.md, the raw figures and the plots.
#
# usage: bench/compare.sh [options of `keelson bench compare`]
#   bench/compare.sh                       about five minutes, one run of each row
#   bench/compare.sh --profile full        all rows with the data the targets are stated for, an hour and a half
#   bench/compare.sh --profile kubernetes  the API server beside kube-apiserver with etcd, ten minutes
#   bench/compare.sh --profile deployments from the creation of a Deployment until its pods are ready, beside the real control plane
#   bench/compare.sh --profile definitions from the creation of a CRD until it is established, beside kube-apiserver with etcd
#   bench/compare.sh --profile scheduler   the scheduler beside kube-scheduler on upstream's cases: see bench/scheduler.sh
#   bench/compare.sh --rows put-1,T9       these rows again; the others stay as they are in the raw figures
#   bench/compare.sh --rows headline --runs 5
#                                          durable puts, also by etcd's own load generator, and three rows beside them; under ten minutes
#   bench/compare.sh --also old=/usr/bin/etcd
# Servers are pinned to core 0 and the load generator to core 1, so that the client's own cost does not hide the
# ratio; memory and CPU time are those of the server processes alone.
# Raw figures go to bench/report, page and plots to docs; KEELSON_BENCH_OUT names one other folder for all of them.
# KEELSON_BENCH_PROGRAM names a built keelson to measure; without it, this clone is built.
set -eu

keelson=${KEELSON_BENCH_PROGRAM:+$(realpath "$KEELSON_BENCH_PROGRAM")}
cd "$(dirname "$0")/.."
. scripts/lib/common.sh
if [ -z "$keelson" ]; then
  ensure_toolchain
  ensure_built_rocksdb
  use_shared_target
  KEELSON_GIT_SHA=$(git_commit) cargo build --release --package keelson
  keelson=$(target_dir)/release/keelson
fi

data=${KEELSON_BENCH_OUT:-bench/report}
mkdir -p "$data"
profile=quick
chosen=
help=
previous=
for argument in "$@"; do
  case $argument in
    -h | --help) help=yes ;;
    --profile=*) profile=${argument#--profile=} ;;
    --rows | --rows=*) chosen=yes ;;
  esac
  if [ "$previous" = --profile ]; then
    profile=$argument
  fi
  previous=$argument
done
[ "$profile" != scheduler ] || exec bench/scheduler.sh "$keelson" "$@"
[ -z "$help" ] || exec "$keelson" bench compare --help
etcd=$(tests/peers/build.sh etcd)
against="etcd=$etcd"
apiserver=
benchmark=
case $profile in
  quick | full) benchmark=$(tests/peers/build.sh benchmark) ;;
  kubernetes | deployments | definitions)
    apiserver=$(tests/peers/build.sh kube-apiserver)
    peer="$(tests/peers/build.sh kube-peer) -etcd=$etcd -apiserver=$apiserver -durable"
    ;;
esac
case $profile in
  kubernetes | definitions) against="kube-apiserver=$peer serve" ;;
  deployments)
    manager=$(tests/peers/build.sh kube-controller-manager)
    scheduler=$(tests/peers/build.sh kube-scheduler)
    against="kubernetes=$peer -accounts -manager=$manager -scheduler=$scheduler serve"
    ;;
esac

# Each profile has its raw figures, and a description with a line for each command that added to them.
name=$data/benchmarks
[ "$profile" = quick ] || name=$name-$profile
options=$*
# A whole comparison begins anew; chosen rows replace theirs.
[ -n "$chosen" ] || rm -f "$name.csv"
if [ ! -f "$name.csv" ]; then
  {
    echo "Raw figures of every run: \`bench/report/$(basename "$name").csv\`; one row again: \`bench/compare.sh --profile $profile --rows ROW\`."
    echo "The figures of a row are those of the last of these commands that measured it:"
    echo
  } > "$name.about"
fi

figures() { [ ! -f "$name.csv" ] || wc -l < "$name.csv"; }
figures_before=$(figures)
# A command that fails or is interrupted keeps the figures that it has, so it is named too.
describe() {
  [ "$(figures)" != "$figures_before" ] || return 0
  cpu=$(sed -n 's/^model name[^:]*: //p' /proc/cpuinfo | head -n 1)
  commit=$("$keelson" version | sed -n 's/^commit: //p')
  {
    echo "- $(date -u +%Y-%m-%d), commit ${commit:-unknown}: \`bench/compare.sh${options:+ $options}\`$1."
    echo "  $("$keelson" version | head -n 1); $("$etcd" --version | head -n 1)${apiserver:+; $("$apiserver" --version)}."
    echo "  Linux $(uname -r), $(nproc) cores ($cpu), file system of the data: $(stat -f -c %T "${TMPDIR:-/tmp}")."
  } >> "$name.about"
}

set -- taskset -c 1 "$keelson" bench compare --keelson "$keelson" --against "$against" ${benchmark:+--benchmark "$benchmark"} \
  --server-cores 0 --csv "$name.csv" "$@"
if [ "$profile" = deployments ]; then
  # Simulated pods have invented addresses that may belong to real hosts, so the network has only a loopback device.
  set -- unshare --map-root-user --net sh -c 'ip link set lo up && exec "$@"' sh "$@"
fi
trap 'describe ", not finished"' EXIT
trap 'exit 130' INT TERM
"$@"
trap - EXIT
describe ""

bench/report.sh "$keelson"
say "bench/compare.sh: wrote the raw figures to $name.csv"
