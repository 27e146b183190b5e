#!/bin/sh
# The stage `build`: the program and all test programs, the list of their tests, and the proof that scripts/up compiles nothing after them.
set -eu

. scripts/lib/common.sh

# The pattern takes the programs that a plain `cargo test` leaves out, too.
built=$(RUSTC_WRAPPER=${RUSTC_WRAPPER:-$PWD/scripts/lib/rustc-tests.sh} cargo test --workspace --profile checked --no-run \
  --lib --bins --test '*' --timings --message-format=json-render-diagnostics)
printf '%s\n' "$built" | scripts/lib/inventory.sh >"$(target_dir)/tests.tsv"

# A feature that only a test's dependency asks for makes a second build of that crate, and of all above it.
units=$(cargo build --workspace --profile checked --bin keelson --message-format=json)
again=$(printf '%s\n' "$units" | sed -n 's/.*"package_id":"[^"#]*#\([^"]*\)".*"fresh":false.*/\1/p' | paste -s -d ' ' -)
[ -z "$again" ] || fail "scripts/up compiles again what the tests have built: $again" \
  "give the first of them the same features in [dependencies] as in [dev-dependencies]; cargo tree -e features -i NAME shows them"
