#!/bin/sh
# Tries failed tests once more, each by itself. Sourced by lib/stages.sh, for suites that start real processes: there a busy
# machine can fail a test of a sound program. What passes then is named as unsteady, and both logs are kept.
#
# A fault that a second run could hide is never tried again: a stage whose log shows one of `again_never`, more failures than
# an unsteady test explains, or a test program that did not end by itself.

# Its variables stage_* and stages_* are those of lib/stages.sh.
# shellcheck disable=SC2154,SC2034

# More failed tests than this are no matter of chance.
AGAIN_MOST=5

# again_never LOG: prints the first line that forbids another try, and succeeds if there is one.
#   - a panic in a server: its log says "panic: …"
#   - a panic in the product's code inside a test program; tests themselves fail by a panic in tests/
#   - the words "broken promise", which assertions about lost or doubled writes or containers and differing members say
again_never() {
  grep -E 'panic: |broken promise|panicked at ' "$1" | grep -m 1 -v 'panicked at tests/'
}

# Names of the failed tests in a log of cargo test: the second list "failures:" of each program.
again_names() {
  awk '
    /^failures:$/ { listing = 1; next }
    listing && /^    [^ ]+$/ { print $1; next }
    listing && /^$/ { next }
    { listing = 0 }
  ' "$1" | sort -u
}

# again COMMAND...: for a command that takes names of tests. Succeeds if all that failed passes now; sets stage_unsteady.
again() {
  case $stage_code in 124 | 137) return 1 ;; esac
  again_tests=$(again_names "$stage_log")
  again_count=$(printf '%s\n' "$again_tests" | grep -c . || true)
  # A test program that crashed lists nothing, or less than it counts.
  if [ "$again_count" -eq 0 ] || [ "$again_count" -gt "$AGAIN_MOST" ] || [ "$again_count" -ne "$stage_lost" ] ||
    grep -q '^the test program .* has crashed' "$stage_log"; then
    return 1
  fi
  if again_why=$(again_never "$stage_log"); then
    say "$stage_name is not tried again: $(printf '%.300s' "$again_why")"
    return 1
  fi
  say "$stage_name: trying again: $(echo "$again_tests" | tr '\n' ' ')"
  # shellcheck disable=SC2086 # names of tests, without blanks
  stage_run "$stages_logs/$stage_name.again.log" env RUST_TEST_THREADS=1 "$@" $again_tests
  # None of them may have been left out.
  if [ "$stage_code" -ne 0 ] || [ "$(stage_count passed "$stages_logs/$stage_name.again.log")" -ne "$again_count" ]; then
    [ "$stage_code" -ne 0 ] || stage_code=1
    return 1
  fi
  stage_unsteady=$(echo "$again_tests" | tr '\n' ' ' | sed 's/ $//')
}
