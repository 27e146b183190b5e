#!/bin/sh
# The stage "clippy" of scripts/test: both workspaces with their tests and examples.
set -eu

cargo clippy --workspace --all-targets --profile checked -- -D warnings
# --all-targets leaves out the programs with `test = false`.
cargo clippy --workspace --test '*' --profile checked -- -D warnings
[ -z "${CARGO_TARGET_DIR:-}" ] || export CARGO_TARGET_DIR="$CARGO_TARGET_DIR/simulation"
cargo clippy --manifest-path tests/sim/Cargo.toml --profile checked --all-targets -- -D warnings
