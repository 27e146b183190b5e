#!/bin/sh
# Runs the stages of a test run: each into a log of its own, with a time limit and one line of result.
#
# Sourced by scripts/test after lib/common.sh. A stage is a name, a limit in minutes, whether failed tests are tried again
# (lib/again.sh), and a command. The summary file has a line per stage, separated by tabs: name, ok, FAILED or "left out", seconds, tests
# passed, tests failed, tests that passed the second time; .ci/run makes its table from it.

# shellcheck source=scripts/lib/again.sh
. scripts/lib/again.sh

# stages_begin: makes the folder of this run's logs.
stages_begin() {
  mkdir -p "$(target_dir)"
  stages_logs=$(mktemp -d "$(target_dir)/test-logs.XXXXXX")
  # Logs are read by people in files, where colours are noise.
  export CARGO_TERM_COLOR=never
  stages_summary=${KEELSON_TEST_SUMMARY:-$stages_logs/summary}
  : >"$stages_summary"
  # timeout gives each stage a process group of its own, which Ctrl-C does not reach; it passes on what it is sent.
  trap 'stages_stop; exit 130' INT TERM
  # Logs of runs long gone.
  find "$(target_dir)" -maxdepth 1 -name 'test-logs.*' -mtime +3 -exec rm -rf {} +
}

stages_stop() {
  : >"$stages_logs/stopped"
  for stages_pid in "$stages_logs"/*.pid; do
    [ ! -f "$stages_pid" ] || kill "$(cat "$stages_pid")" 2>/dev/null || true
  done
}

# How many stages failed.
stages_failed() {
  awk -F '\t' '$2 == "FAILED" { n += 1 } END { print n + 0 }' "$stages_summary"
}

# stages_wait PID...: until these have ended; one changing line meanwhile, only where somebody watches.
stages_wait() {
  for stages_pid in "$@"; do
    while [ -t 1 ] && kill -0 "$stages_pid" 2>/dev/null; do
      stages_line=
      for stages_running in "$stages_logs"/*.pid; do
        [ -f "$stages_running" ] || continue
        stages_name=$(basename "$stages_running" .pid)
        stages_seconds=$(($(date +%s) - $(stat --format %Y "$stages_running" 2>/dev/null || date +%s)))
        stages_line="$stages_line$(printf '%s %d:%02d %.40s   ' "$stages_name" $((stages_seconds / 60)) $((stages_seconds % 60)) \
          "$(tail -n 1 "$stages_logs/$stages_name.log" | tr -d '\r\033')")"
      done
      printf '\r%.110s\033[K' "$stages_line"
      sleep 1
    done
    wait "$stages_pid" || true
  done
  [ ! -t 1 ] || printf '\r\033[K'
}

# stage NAME MINUTES AGAIN COMMAND...
stage() {
  stage_name=$1
  stage_minutes=$2
  stage_again=$3
  shift 3
  stage_log=$stages_logs/$stage_name.log
  stage_unsteady=
  stage_start=$(date +%s)
  stage_run "$stage_log" "$@"
  # cargo ends each test program with "test result: ok. 3 passed; 0 failed; …".
  stage_passed=$(stage_count passed "$stage_log")
  stage_lost=$(stage_count failed "$stage_log")
  if [ "$stage_code" -ne 0 ] && [ "$stage_again" = again ] && again "$@"; then
    stage_code=0
    stage_passed=$((stage_passed + stage_lost))
    stage_lost=0
  fi
  stage_seconds=$(($(date +%s) - stage_start))
  if [ "$stage_code" -eq 0 ]; then
    # A stage without tests of its own, such as the format, is one test.
    [ "$stage_passed" -gt 0 ] || stage_passed=1
    stage_result=ok
  elif [ "$stage_code" -eq 77 ]; then
    # The conventional status of a test that cannot run on this machine; its last line says why.
    stage_result="left out ($(tail -n 1 "$stage_log"))"
    stage_code=0
  else
    [ "$stage_lost" -gt 0 ] || stage_lost=1
    stage_result=FAILED
  fi
  [ ! -t 1 ] || printf '\r\033[K'
  printf '%-14s %-6s %3d:%02d  %s\n' "$stage_name" "$stage_result" $((stage_seconds / 60)) $((stage_seconds % 60)) \
    "$stage_passed passed, $stage_lost failed${stage_unsteady:+, unsteady: $stage_unsteady}"
  if [ "$stage_code" -ne 0 ]; then
    stage_explain
  elif [ -n "$stage_unsteady" ]; then
    stage_show "$stage_log"
    stage_show "$stages_logs/$stage_name.again.log"
  fi
  printf '%s\t%s\t%s\t%s\t%s\t%s\n' "$stage_name" "$stage_result" "$stage_seconds" "$stage_passed" "$stage_lost" "$stage_unsteady" \
    >>"$stages_summary"
}

# stage_run LOG COMMAND...: runs it to its end or its limit; sets stage_code.
stage_run() {
  stage_to=$1
  shift
  : >"$stage_to"
  timeout --kill-after=20 "${stage_minutes}m" "$@" >"$stage_to" 2>&1 </dev/null &
  stage_pid=$!
  echo "$stage_pid" >"$stages_logs/$stage_name.pid"
  if wait "$stage_pid"; then stage_code=0; else stage_code=$?; fi
  rm -f "$stages_logs/$stage_name.pid"
}

# stage_count passed|failed LOG
stage_count() {
  sed -n "s/^test result: .* \([0-9]*\) $1; .*/\1/p" "$2" | awk '{ n += $1 } END { print n + 0 }'
}

# Why a stage failed.
stage_explain() {
  case $stage_code in
    124 | 137) say "$stage_name was ended after its limit of $stage_minutes minutes" ;;
  esac
  stage_show "$stage_log"
}

# stage_failures LOG: the name and the last 40 lines of each of the first five failed tests. cargo reports them after their own
# test program, which may be far from the end of the log.
stage_failures() {
  awk '
    function finish(  i) {
      for (i = count > 40 ? count - 39 : 1; i <= count; i++) print lines[i]
      count = inside = 0
    }
    /^---- .* stdout ----$/ { finish(); if (++tests > 5) exit; inside = 1; print; next }
    /^failures:$/ { finish() }
    inside && NF { lines[++count] = $0 }
    END { finish() }
  ' "$1"
}

# stage_show LOG: its failed tests and its end, marked as a quotation: whoever reads the output of all looks for its own closing line.
stage_show() {
  stage_report=$(stage_failures "$1")
  if [ -n "$stage_report" ]; then
    say "---- failed tests in $1"
    printf '%s\n' "$stage_report" | sed 's/^/| /' >&2
  fi
  say "---- end of $1"
  tail -n 60 "$1" | sed 's/^/| /' >&2
  say "----"
}
