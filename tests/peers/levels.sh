#!/bin/sh
# Builds the Keelson of each format level from this clone's history into the cache, then runs a command.
#
#   tests/peers/levels.sh [COMMAND...]            builds what is missing: some ten minutes for each level, once
#   tests/peers/levels.sh --if-built COMMAND...   builds nothing; exits with 77 if a program is missing
set -eu

cd "$(dirname "$0")/../.."
. scripts/lib/common.sh

# LEVEL:COMMIT for the last release of each level that a later one must take over from.
LEVELS='1:87732f2 2:42af24fa'

# build COMMIT FOLDER
build() {
  git cat-file -e "$1^{commit}" 2>/dev/null || fail "commit $1 is not in this clone" "git fetch --unshallow"
  step "building Keelson at commit $1"
  ensure_toolchain
  mkdir -p "$2/source"
  # Two clones may come here at once: the second waits and finds the program.
  exec 8>"$2/lock"
  flock 8
  [ ! -x "$2/keelson" ] || return 0
  git archive "$1" | tar -x -C "$2/source"
  (
    # In its own tree, so that it gets the RocksDB that it pins.
    cd "$2/source"
    ensure_rocksdb
    KEELSON_GIT_SHA=$1 CARGO_TARGET_DIR=$2/target cargo build --locked --workspace --bin keelson --profile checked \
      --config profile.checked.opt-level=1 --config profile.checked.debug=false --config 'profile.checked.split-debuginfo="off"'
  )
  mv "$2/target/checked/keelson" "$2/keelson"
  rm -rf "$2/source" "$2/target"
}

only_if_built=
if [ "${1:-}" = --if-built ]; then
  only_if_built=1
  shift
fi
for level in $LEVELS; do
  folder=$(cache_dir)/peers/keelson-level-${level%:*}
  [ ! -x "$folder/keelson" ] || continue
  if [ -n "$only_if_built" ]; then
    say "the program of format level ${level%:*} is not in the cache: tests/peers/levels.sh builds it"
    exit 77
  fi
  build "${level#*:}" "$folder"
done
exec "$@" 8>&-
