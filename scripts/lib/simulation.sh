#!/bin/sh
# The stage "simulation" of scripts/test: tests/sim is a workspace of its own, without RocksDB and gRPC.
set -eu

manifest=tests/sim/Cargo.toml
profile=checked
# Cargo lets one command at a time into a build folder, and this workspace has hardly a crate in common with the other.
[ -z "${CARGO_TARGET_DIR:-}" ] || export CARGO_TARGET_DIR="$CARGO_TARGET_DIR/simulation"
foreign=$(cargo tree --manifest-path "$manifest" --edges normal,build --prefix none |
  grep -E '^(rocksdb|librocksdb-sys|cc|cmake|bindgen|cxx|tonic|prost|h2) ' || true)
if [ -n "$foreign" ]; then
  echo "the simulation must not depend on RocksDB, gRPC or C++, but it does:" >&2
  echo "$foreign" >&2
  exit 1
fi
cargo test --manifest-path "$manifest" --profile "$profile"
