#!/bin/sh
# Runs tests that the stage `build` has compiled and listed (inventory.sh), each program in the folder of its package as cargo does.
#
#   scripts/lib/suite.sh STAGE [TEST...]            those of a stage, or only the named ones of them
#   scripts/lib/suite.sh PROGRAM/MODULE [TEST...]   those of a module
set -eu

. scripts/lib/common.sh

selection=$1
shift
programs=$(awk -F '\t' -v selection="$selection" -v only="$*" '
  ($1 == selection || ($1 != "-" && index($2 "/" $3, selection "::") == 1)) && (only == "" || index(" " only " ", " " $3 " ")) {
    key = $2 "\t" $4 "\t" $5
    tests[key] = tests[key] " " $3
  }
  END { for (key in tests) print key "\t" tests[key] }
' "$(target_dir)/tests.tsv" | LC_ALL=C sort)
[ -n "$programs" ] || fail "$selection has no tests" "scripts/test --list names them"

# launch [NAME=VALUE] COMMAND...
launch() {
  # Keelson would act for the user that sudo names.
  set -- env -u SUDO_UID -u SUDO_GID -u SUDO_USER "PATH=$PATH:/usr/sbin" "HOME=$HOME" "$@"
  [ -z "${KEELSON_TEST_SUDO:-}" ] || set -- sudo --non-interactive --preserve-env "$@"
  "$@"
}

# run PROGRAM FOLDER FILE TEST...
run() (
  program=$1 folder=$2 file=$3
  shift 3
  echo "Running $program ($folder)"
  if [ "$program" = node ]; then
    launch tests/node/world true || case $? in
      77)
        printf '%s\troot\n' "$@" >>"${KEELSON_TEST_SKIPS:-/dev/stdout}"
        # As the harness reports a test that skips itself.
        echo "test result: skipped. $# passed; 0 failed; 0 ignored"
        exit 0
        ;;
      *) exit 1 ;;
    esac
    [ -n "${KEELSON_TEST_NODE_TOOLS:-}" ] || tests/peers/build.sh node-tools || exit 1
  elif [ "$program" = processes ]; then
    # They wait more than they compute.
    export RUST_TEST_THREADS="${RUST_TEST_THREADS:-$(($(nproc) + 2))}"
  fi
  cd "$folder" || exit 1
  status=0
  launch "CARGO_MANIFEST_DIR=$PWD" "$file" --exact --include-ignored "$@" </dev/null || status=$?
  # 101 is the harness' own status for failed tests.
  [ "$status" -eq 0 ] || [ "$status" -eq 101 ] || echo "the test program $program has crashed with status $status"
  # The processor time of the program and its children, for whoever has to make room.
  times
  exit "$status"
)

code=0
while IFS=$(printf '\t') read -r name place path tests; do
  # shellcheck disable=SC2086 # names of tests, without blanks
  run "$name" "$place" "$path" $tests || code=1
done <<PROGRAMS
$programs
PROGRAMS
exit "$code"
