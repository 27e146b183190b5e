#!/bin/sh
# The compiler of the stage `build`: RUSTC_WRAPPER, which cargo calls with the compiler as the first argument.
#
# Test programs are two thirds of the build, and most of them run for a second, so they are not optimised. The libraries and the
# program that they call are. Cargo's profiles cannot tell a test program from its library.
set -eu

case ${CARGO_PKG_NAME:-} in
  # Their tests compute for long, generate load, or count allocations.
  keelson-cel | keelson-checker | keelson-custom | keelson-fuzz | keelson-guard | keelson-kinds | keelson-merge | keelson-mvcc | \
    keelson-openapi | keelson-raftstore | keelson-regexp | keelson-schema | keelson-simulation | keelson-tests | keelson-wal | \
    keelson-watch) exec "$@" ;;
esac
for word in "$@"; do
  [ "$word" != --test ] || exec "$@" -Copt-level=0
done
exec "$@"
