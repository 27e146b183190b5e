#!/bin/sh
# Builds the fuzz targets with coverage and runs them. Sourced by scripts/fuzz after lib/common.sh.
#
# fuzz_build               builds; sets fuzz_program
# fuzz_run TARGET...       each for $fuzz_seconds, as many at once as there are cores; fails if one failed
#
# One line per target as it ends, then cargo's own closing line, by which lib/stages.sh counts tests.

# Seconds for each target, unless the caller says otherwise.
fuzz_seconds=60
# Not empty: as nearly the same inputs each time as can be. A gate that tries new ones is red by chance, for a fault that is not the
# change's. Targets whose branches depend on threads, the order of a hash map or a fresh key still differ between runs.
fuzz_again=
# How many those are at most: a faster machine must not get further than the one that the change was tried on.
fuzz_again_inputs=10000

fuzz_build() {
  ensure_toolchain
  ensure_rocksdb
  use_shared_target
  step "building the fuzz targets"
  # Cargo tells builds apart by the wrapper's path. Named after its text and outside the clone, all clones share one build.
  fuzz_wrapper=$(realpath -m "$(target_dir)/rustc-coverage-$(short_hash <scripts/lib/rustc-coverage.sh)")
  [ -x "$fuzz_wrapper" ] || install -D scripts/lib/rustc-coverage.sh "$fuzz_wrapper"
  RUSTC_WORKSPACE_WRAPPER=$fuzz_wrapper \
    cargo build --quiet --workspace --profile checked --features keelson-fuzz/engine --bin keelson-fuzz
  fuzz_program=$(target_dir)/checked/keelson-fuzz
}

fuzz_run() {
  fuzz_corpus=$(cache_dir)/fuzz
  fuzz_results=$(mktemp -d)
  trap 'fuzz_stop; exit 130' INT TERM
  fuzz_cores=$(nproc)
  fuzz_pids=
  fuzz_count=$#
  for fuzz_target in "$@"; do
    while [ "$(fuzz_running | wc -l)" -ge "$fuzz_cores" ]; do
      fuzz_progress
      sleep 0.2
    done
    fuzz_one "$fuzz_target" &
    fuzz_pids="$fuzz_pids $!"
  done
  while [ -n "$(fuzz_running)" ]; do
    fuzz_progress
    sleep 0.2
  done
  [ ! -t 1 ] || printf '\r\033[K'
  trap - INT TERM
  fuzz_failed=$(find "$fuzz_results" -name '*.failed' | wc -l)
  rm -rf "$fuzz_results"
  if [ "$fuzz_failed" -eq 0 ]; then fuzz_word=ok; else fuzz_word=FAILED; fi
  printf 'test result: %s. %d passed; %d failed; 0 ignored\n' "$fuzz_word" $((fuzz_count - fuzz_failed)) "$fuzz_failed"
  [ "$fuzz_failed" -eq 0 ]
}

# The processes of targets that have not ended.
fuzz_running() {
  for fuzz_pid in $fuzz_pids; do
    ! kill -0 "$fuzz_pid" 2>/dev/null || echo "$fuzz_pid"
  done
}

fuzz_stop() {
  for fuzz_pid in $fuzz_pids; do
    # The engine is a child of the shell that waits for it.
    pkill -TERM -P "$fuzz_pid" 2>/dev/null || true
  done
  rm -rf "$fuzz_results"
}

# One changing line, only where somebody watches.
fuzz_progress() {
  [ -t 1 ] || return 0
  fuzz_line=
  for fuzz_log in "$fuzz_results"/*.log; do
    if [ ! -f "$fuzz_log" ] || [ -f "${fuzz_log%.log}.done" ]; then continue; fi
    fuzz_name=$(basename "$fuzz_log" .log)
    fuzz_line="$fuzz_line  $fuzz_name $(tail -n 1 "$fuzz_log" | sed -n 's/^\(#[0-9]*\).*cov: \([0-9]*\).*/\1 inputs, \2 branches/p')"
  done
  printf '\r%.100s\033[K' "$fuzz_line"
}

fuzz_one() {
  fuzz_folder=$fuzz_corpus/$1
  fuzz_learned=$fuzz_folder/corpus
  [ -z "$fuzz_again" ] || fuzz_learned=$fuzz_results/$1.corpus
  mkdir -p "$fuzz_folder" "$fuzz_learned"
  fuzz_log=$fuzz_results/$1.log
  # The engine learns from compared values, pointers among them. A container may forbid fixed addresses.
  fuzz_fixed=
  if [ -n "$fuzz_again" ] && setarch -R true 2>/dev/null; then fuzz_fixed=yes; fi
  if ${fuzz_fixed:+setarch -R} "$fuzz_program" "$1" ${fuzz_again:+-seed=1 -reload=0 -runs="$fuzz_again_inputs"} \
    -max_total_time="$fuzz_seconds" -timeout=20 -rss_limit_mb=2048 \
    -print_final_stats=1 -artifact_prefix="$fuzz_folder/failed-" "$fuzz_learned" >"$fuzz_log" 2>&1; then
    [ ! -t 1 ] || printf '\r\033[K'
    printf '%-16s ok      %s inputs, %s branches\n' "$1" \
      "$(sed -n 's/^stat::number_of_executed_units: *//p' "$fuzz_log")" \
      "$(sed -n 's/.* cov: \([0-9]*\) .*/\1/p' "$fuzz_log" | tail -n 1)"
  else
    [ ! -t 1 ] || printf '\r\033[K'
    printf '%-16s FAILED\n' "$1"
    : >"$fuzz_results/$1.failed"
    fuzz_explain "$1" >&2
  fi
  : >"$fuzz_results/$1.done"
}

# What failed, the input, and how to see it again.
fuzz_explain() {
  # The panic with its trace; where there is none (time, memory), the end of what the engine said.
  if grep -q '^panicked' "$fuzz_log"; then
    sed -n '/^panicked/,/^==/p' "$fuzz_log" | grep -av '^==' | cut -c 1-400 | head -n 40
  else
    grep -av '^#[0-9]' "$fuzz_log" | tail -n 20
  fi
  fuzz_input=$(sed -n 's/.*Test unit written to //p' "$fuzz_log" | tail -n 1)
  [ -z "$fuzz_input" ] || {
    say "  input:  $fuzz_input"
    say "  repeat: scripts/fuzz --replay $1 $fuzz_input"
    say "  keep:   install -D -m 644 $fuzz_input tests/fuzz/regressions/$1/WHAT-IT-SHOWS"
  }
}
