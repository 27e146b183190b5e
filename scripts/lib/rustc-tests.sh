#!/bin/sh
# The compiler of the stage `build`: RUSTC_WRAPPER, which cargo calls with the compiler as the first argument.
#
# Most test programs run for a second, so they are not optimised. The libraries that they call follow the profile.
# Cargo's profiles cannot tell a test program from its library.
set -eu

case ${CARGO_CRATE_NAME:-} in
  # The integration tests that compute for long or count allocations.
  guard | mvcc | orchestration | wal | watch) exec "$@" ;;
  # Those that prove a bound of the stack.
  keelson_schema) exec "$@" ;;
esac
for word in "$@"; do
  [ "$word" != --test ] || exec "$@" -Copt-level=0
done
exec "$@"
