#!/bin/sh
# Generates docs/benchmarks.md and its plots from the raw figures and text in bench/report. Measures nothing.
#
# usage: bench/report.sh PROGRAM    a built keelson; KEELSON_BENCH_OUT as for bench/compare.sh
set -eu

keelson=$(command -v "${1:?usage: bench/report.sh PROGRAM}") || {
  echo "bench/report.sh: $1 is not a program: give the path of a built keelson" >&2
  exit 2
}
keelson=$(realpath "$keelson")
cd "$(dirname "$0")/.."
data=${KEELSON_BENCH_OUT:-bench/report}
out=${KEELSON_BENCH_OUT:-docs}

table=$(mktemp)
trap 'rm -f "$table"' EXIT
# A profile's section, if it has figures.
section() {
  name=benchmarks
  [ "$1" = quick ] || name=$name-$1
  [ -f "$data/$name.csv" ] || return 0
  if [ "$1" = scheduler ]; then
    "$keelson" bench scheduler report --csv "$data/$name.csv" > "$table"
  else
    "$keelson" bench report --csv "$data/$name.csv" --profile "$1" --table "$table" --plots "$out/$name"
  fi
  printf '\n'
  case $1 in
    full) printf '# With the data the targets are stated for\n\n' ;;
    kubernetes) printf '# The API server beside kube-apiserver with etcd\n\n' ;;
    deployments) printf '# The control plane beside the real one\n\n' ;;
    definitions) printf '# CustomResourceDefinitions beside kube-apiserver with etcd\n\n' ;;
    scheduler) printf '# The scheduler beside kube-scheduler\n\n[Method and rows](benchmarks-scheduler.md).\n\n' ;;
  esac
  cat "$data/$name.about"
  printf '\n'
  [ "$1" != quick ] || printf 'This is the quick profile: less data in lists, keys and restarts than the targets are stated for.\n\n'
  [ "$1" != definitions ] || printf '%s\n\n' \
    "Keelson also runs its controllers, which watch every custom resource; kube-apiserver runs without a controller manager."
  cat "$table"
}
{
  cat bench/report/benchmarks.head.md
  section quick
  section full
  section kubernetes
  section deployments
  section definitions
  section scheduler
  echo
  cat bench/report/benchmarks.tail.md
} > "$out/benchmarks.md"
echo "bench/report.sh: wrote $out/benchmarks.md and the plots" >&2
