#!/bin/sh
# Gives every test of the workspace its stage. Reads the JSON messages of `cargo test --no-run`, and prints a line for each test, with
# tabs: stage, program, test, the program's folder in the clone, its file.
#
# A test with #[ignore = "stage NAME"] belongs to that stage, and one with #[ignore = "no stage: REASON"] to "-". Any other reason
# is an error, so no test drops out unnoticed. The rest go by their program, and those of `processes` by their suite.
set -eu

SUITES='
differential: differential concurrent
crash:        crash
clients:      clients etcdctl ctl diagnoses snapshot migrate bad_input
surface:      traps flags tls membership discovery recover monitoring tracing corruption
cluster:      kubernetes kubectl containers envtest helm servers informers controllers workloads extensions
upgrade:      upgrade
'
export SUITES

root=$(pwd -P)/
sed -n 's|.*"manifest_path":"\([^"]*\)Cargo.toml","target":{"kind":\["\([a-z]*\)"[^}]*"name":"\([^"]*\)".*"profile":{[^}]*"test":true}.*"executable":"\([^"]*\)".*|\2\t\3\t\1\t\4|p' |
  LC_ALL=C sort -u | while IFS=$(printf '\t') read -r kind program folder file; do
  printf 'program\t%s\t%s\t./%s\t%s\n' "$kind" "$program" "${folder#"$root"}" "$file"
  # With --bench the harness runs no test and, unlike with --list, prints the reasons.
  { "$file" --list | sed -n 's/.*: test$/listed/p' && "$file" --list --ignored && "$file" --bench --color=never; } </dev/null || echo broken
done | awk -F '\t' -v OFS='\t' '
  function refuse(problem) { print "error: " program ": " problem >"/dev/stderr"; status = 1 }
  BEGIN {
    count = split(ENVIRON["SUITES"], words, /[ \n]+/)
    for (i = 1; i <= count; i++) if (sub(/:$/, "", words[i])) stage = words[i]; else of[words[i]] = stage
  }
  NR == FNR { if (sub(/.*suite\.sh /, "")) known[$0]; next }
  $1 == "program" { kind = $2; program = $3; folder = $4; file = $5; next }
  /^listed$/ { unassigned[program]++ }
  /^broken$/ { refuse("cannot list its tests") }
  sub(/: test$/, "") { ignored[file, $0] }
  /^test .* \.\.\. ignored/ {
    split($0, words, " ")
    test = suite = words[2]
    sub(/::.*/, "", suite)
    if (/ ignored, no stage: ./) stage = "-"
    else if ((file, test) in ignored) stage = sub(/.* ignored, stage /, "") ? $0 : ""
    else stage = kind != "test" ? "unit" : program == "processes" ? of[suite] : program == "node" ? "node" : "integration"
    if (stage != "-" && !(stage in known)) refuse(test " is in no stage; scripts/lib/inventory.sh says how to give it one")
    unassigned[program]--
    print stage, program, test, folder, file
  }
  END {
    for (program in unassigned) if (unassigned[program]) refuse("--list and --bench name different tests; check what the harness prints")
    exit status
  }
' scripts/lib/stages.txt -
