#!/bin/sh
# Runs the stages of a test run: each into a log of its own, with a time limit and one line of result.
#
# Sourced by scripts/test after lib/common.sh. A stage is a name, a limit in minutes, whether failed tests are tried again
# (lib/again.sh), and a command. The summary file has a line per stage, separated by tabs: name, ok, FAILED or skipped, seconds, tests
# passed, tests failed, tests that passed the second time, tests skipped; .ci/run makes its table from it.

# shellcheck source=scripts/lib/again.sh
. scripts/lib/again.sh

# stages_begin: makes the folder of this run's logs.
stages_begin() {
  mkdir -p "$(target_dir)"
  stages_logs=$(mktemp -d "$(realpath "$(target_dir)")/test-logs.XXXXXX")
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

# stages_lack NAME NEEDS: succeeds, and says so, if one of the stages that it needs has failed.
stages_lack() {
  awk -F '\t' -v name="$1" -v needs=",$2," '
    $2 == "FAILED" && index(needs, "," $1 ",") { printf "%-17s not run, because %s has failed\n", name, $1; found = 1; exit }
    END { exit !found }
  ' "$stages_summary"
}

# stages_closing_line SUMMARY TIME
stages_closing_line() {
  awk -F '\t' -v time="$2" -v user="$(id -u)" '
    { passed += $4; failed += $5; skipped += $7; if ($7 > 0) names = names " " $1 }
    END {
      command = user ? ": ./scripts/test --sudo" : " on a machine that has what they need: ./scripts/test"
      printf "%d passed, %d failed", passed, failed
      if (skipped) printf ", %d skipped%s; to run those%s%s\n", skipped, time, command, names
      else print time
    }
  ' "$1"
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
    wait "$stages_pid" || {
      say "a row of stages has ended early, with the status $?"
      printf 'row\tFAILED\t0\t0\t1\t\t0\n' >>"$stages_summary"
    }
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
  export KEELSON_TEST_SKIPS="$stages_logs/$stage_name.skipped"
  : >"$KEELSON_TEST_SKIPS"
  stage_run "$stage_log" "$@"
  # The harness ends each test program with "test result: ok. 3 passed; 0 failed; …".
  stage_passed=$(stage_count passed "$stage_log")
  stage_lost=$(stage_count failed "$stage_log")
  if [ "$stage_code" -ne 0 ] && [ "$stage_again" = again ] && again "$@"; then
    stage_code=0
    stage_passed=$((stage_passed + stage_lost))
    stage_lost=0
  fi
  stage_seconds=$(($(date +%s) - stage_start))
  # The harness has counted them as passed.
  stage_skipped=$(cut -f 1 "$KEELSON_TEST_SKIPS" | sort -u | wc -l)
  stage_passed=$((stage_passed > stage_skipped ? stage_passed - stage_skipped : 0))
  if [ "$stage_skipped" -gt 0 ] && [ "${KEELSON_TEST_NO_SKIPS:-}" = 1 ]; then
    sed 's/\t/ is skipped although KEELSON_TEST_NO_SKIPS=1; it needs /' "$KEELSON_TEST_SKIPS" >>"$stage_log"
    [ "$stage_code" -ne 0 ] || stage_code=1
  fi
  if [ "$stage_code" -ne 0 ]; then
    [ "$stage_lost" -gt 0 ] || stage_lost=1
    stage_result=FAILED
  elif [ "$stage_skipped" -gt 0 ] && [ "$stage_passed" -eq 0 ]; then
    stage_result=skipped
  else
    stage_result=ok
  fi
  stage_counts=
  [ $((stage_passed + stage_lost + stage_skipped)) -eq 0 ] || stage_counts="  $stage_passed passed, $stage_lost failed"
  [ "$stage_skipped" -eq 0 ] ||
    stage_counts="$stage_counts, $stage_skipped skipped for want of $(cut -f 2 "$KEELSON_TEST_SKIPS" | sort -u | paste -s -d ';' - | sed 's/;/; /g')"
  [ ! -t 1 ] || printf '\r\033[K'
  printf '%-17s %-7s %3d:%02d%s\n' "$stage_name" "$stage_result" $((stage_seconds / 60)) $((stage_seconds % 60)) \
    "$stage_counts${stage_unsteady:+, unsteady: $stage_unsteady}"
  if [ "$stage_code" -ne 0 ]; then
    stage_explain
  elif [ -n "$stage_unsteady" ]; then
    stage_show "$stage_log"
    stage_show "$stages_logs/$stage_name.again.log"
  fi
  printf '%s\t%s\t%s\t%s\t%s\t%s\t%s\n' "$stage_name" "$stage_result" "$stage_seconds" "$stage_passed" "$stage_lost" "$stage_unsteady" \
    "$stage_skipped" >>"$stages_summary"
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
