#!/bin/sh
# Which stages can see what has changed since all of them passed. Sourced by scripts/test.
#
# .ci/run leaves an empty file, named after the commit that passed, in the folder `gate` of the cache.

# What a stage is made of: folders of the tree, separated by `|`. A change elsewhere cannot reach it. A stage that is not here sees
# everything, and everything is seen by a change of what all are made with (CHANGED_ALL).
CHANGED_SEES='
simulation    wal|mvcc|watch|raftstore|tests/sim|tests/checker
fuzz          wal|mvcc|watch|raftstore|api|src|controlplane|tests/fuzz
fuzz-build    wal|mvcc|watch|raftstore|api|src|controlplane|tests/fuzz
schema        controlplane|api/go|tests/peers/codec|tests/kit
workflow      \.github|tests/peers/actionlint
peers         tests/peers|tests/clients
differential  wal|mvcc|watch|raftstore|api|src|tests
crash         wal|mvcc|watch|raftstore|api|src|tests
clients       wal|mvcc|watch|raftstore|api|src|tests
surface       wal|mvcc|watch|raftstore|api|src|tests
'
CHANGED_ALL='Cargo\.(toml|lock)|\.ci/.*|rust-toolchain\.toml|clippy\.toml|scripts/.*'
# Documents are read by the tests of the tree, among the integration tests, and by the compiler's documentation.
CHANGED_TEXT='.*\.md|docs/.*|bench/report/.*|LICENSE|packaging/.*'

# The newest commit behind this one on which all passed; fails if there is none.
changed_base() {
  git rev-list --max-count=2000 HEAD 2>/dev/null | while read -r changed_commit; do
    if [ -f "$(cache_dir)/gate/$changed_commit" ]; then
      echo "$changed_commit"
      break
    fi
  done | grep .
}

# changed_stages TABLE: names of the stages to run; says on stderr what it leaves out, and why.
changed_stages() {
  changed_names=$(printf '%s\n' "$1" | awk '{ print $1 }')
  if ! changed_since=$(changed_base); then
    say "no earlier commit has passed .ci/run on this machine: all stages run"
    printf 'full\n'
    return
  fi
  changed_files=$(
    git diff --name-only "$changed_since"
    git ls-files --others --exclude-standard
  )
  if [ -z "$changed_files" ]; then
    say "nothing has changed since $(git rev-parse --short "$changed_since"), on which all stages passed"
    return
  fi
  if printf '%s\n' "$changed_files" | grep -qxE "$CHANGED_ALL"; then
    say "$(printf '%s\n' "$changed_files" | grep -m 1 -xE "$CHANGED_ALL") is seen by all stages: all run"
    printf 'full\n'
    return
  fi
  changed_code=$(printf '%s\n' "$changed_files" | grep -vxE "$CHANGED_TEXT" || true)
  changed_run=
  changed_left=
  for changed_name in $changed_names; do
    changed_sees=$(printf '%s\n' "$CHANGED_SEES" | sed -n "s/^$changed_name  *//p")
    if printf 'format scripts integration documentation' | grep -qw "$changed_name" ||
      printf '%s\n' "$changed_code" | grep -qE "^(${changed_sees:-.*})/"; then
      changed_run="$changed_run $changed_name"
    else
      changed_left="$changed_left $changed_name"
    fi
  done
  say "since $(git rev-parse --short "$changed_since"), on which all stages passed, $(printf '%s\n' "$changed_files" | wc -l) files have changed"
  [ -z "$changed_left" ] || say "left out, as they cannot see them:$changed_left"
  printf '%s\n' "${changed_run# }"
}
