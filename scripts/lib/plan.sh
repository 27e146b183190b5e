#!/bin/sh
# Chooses stages from lib/stages.txt. Sourced by scripts/test after lib/common.sh.

# plan WORDS: the rows of the stages and groups in WORDS, and of all that these need. Without a word, the first ring.
plan() {
  plan_rows=$(awk -v words="${1:-ring-1}" '
    function want(word,  parts, i) {
      sub(/^\+/, "", word)
      if (word == "-" || word in wanted) return
      if (!(word in needs)) { print word; exit 1 }
      wanted[word]
      split(needs[word], parts, ",")
      for (i in parts) if (parts[i] != "") want(parts[i])
    }
    /^#/ { next }
    { name[++count] = $1; row[count] = $0; needs[$1] = $7; needs["ring-" $2] = needs["ring-" $2] "," $1 }
    END {
      needs["quick"] = "format,unit"
      needs["lint"] = "format,scripts,workflow,clippy,documentation"
      needs["full"] = "ring-1,ring-2"
      needs["all"] = "full,ring-3"
      split(words, asked, " ")
      for (i in asked) want(asked[i])
      for (i = 1; i <= count; i++) if (name[i] in wanted) print row[i]
    }
  ' scripts/lib/stages.txt) || fail "unknown stage $plan_rows" "scripts/test --help lists them"
  printf '%s\n' "$plan_rows"
}

# plan_announce ROWS: says how long they are expected to take. The rows 1 and 4 compile, which a cache saves.
plan_announce() {
  printf '%s\n' "$1" | awk '
    { all += $4; if ($3 !~ /^[14]/) warm += $4 }
    END { if (all > 1) printf "expected on two cores: about %d min without a cache, %d min with everything compiled\n", all, warm }
  ' >&2
}
