package main

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"sort"
	"strings"
)

type limit struct {
	pattern string
	texts   []string
}

// limits are large patterns, and for each way to reach a limit the last pattern that Go accepts and the first that it refuses.
func limits() []limit {
	times := strings.Repeat
	nested := func(open, inside, close string) func(int) string {
		return func(n int) string { return times(open, n) + inside + times(close, n) }
	}
	letters := []string{"", times("é", 256), times("é", 257), times("a", 256), times("a", 257), times("世", 999), times("世", 1000), times("a", 1001)}
	all := []limit{
		{`^\p{L}{1,256}$`, letters},
		{`\p{L}{1000}`, letters},
		{`(?i)^[\p{L}\p{N}\p{P}\p{S}]{0,1000}$`, letters},
		{`^(?:\PN{1,10}){1,100}$`, letters},
		{`^` + times(`\pL{0,1000}`, 20) + `$`, []string{"", "éa", "é1", times("a", 260)}},
		{`[ab]*a[ab]{20}c`, []string{times("abbabaaabbbbaab", 30), times("abbabaaabbbbaab", 30) + "c"}},
		{times(`\Qa\E`, 20000), []string{"a"}},
		{times(`\Q\E`, 50000) + "a", []string{"a", "b"}},
		{nested("(?:", "a", ")")(20000), []string{"a", "b"}},
		{nested("(?:.", "a", ")")(1500), []string{"a", times("b", 1500) + "a"}},
		{times("(", 20000), nil},
		{"[" + times("[:", 20000) + "a]", []string{"a", ":", "b"}},
		{"[" + times(`\pL`, 300) + "]", []string{"é", "1"}},
		{"(" + times("a{1000}", 4) + "){1000}", nil},
	}
	edge := func(most int, pattern func(int) string, texts ...string) {
		refused := sort.Search(most, func(n int) bool { _, err := regexp.Compile(pattern(n)); return err != nil })
		if refused == most {
			panic("no limit below " + pattern(2))
		}
		all = append(all, limit{pattern(refused - 1), texts}, limit{pattern(refused), texts})
	}
	// Height.
	for _, around := range [][3]string{
		{"(", "a", ")"}, {"(", "ab.", ")"}, {"(?:", "a", ")*"}, {"(?:", "a", "){1}"}, {"(a", "", ")"}, {"(a|", "b", ")"}, {"(?:a", "b", ")?"},
		{"(", "a|b", ")"}, {"(", "ab|ac", ")"}, {"(", "ab|ab", ")"}, {"(", "abc|abde|x", ")"}, {"(", "[ab]x|[ab]yz", ")"}, {"(", "a{2}x|a{2}y", ")"},
		{"(", "a*x|a*y", ")"}, {"(", "a|b|bc", ")"}, {"(", "[Aa]b", ")"}, {"(", "[Aa](?i:b)", ")"}, {"(", "a(?:b)[c]", ")"}, {"(", "|", ")"},
		{"(", "a(?:b.)", ")"}, {"(", "ab|(?:cd|ef)", ")"}, {"(", "a{2}..|a{2}.b", ")"},
	} {
		edge(1100, nested(around[0], around[1], around[2]), "a", "ab")
	}
	edge(1100, func(n int) string { return times(".", n) + "a|" + times(".", n) + "bc" }, "a", times("a", 1000))
	edge(600, func(n int) string {
		words := make([]string, n)
		for at := range words {
			words[at] = times("a", at+1) + "b"
		}
		return strings.Join(words, "|")
	}, "aaab", "aaa")
	// Counts.
	for _, form := range []string{"a{%d}", "a{%d,}", "a{0,%d}", "(a{7}){%d}", "(a{%d}|b){2,3}", "((a{3,}){5}b*){1,%d}", "((a{900}){0}){%d}", "(a{500}b{2}){%d}", "(?:a{9}x|a{9}y){%d}"} {
		edge(1100, func(n int) string { return fmt.Sprintf(form, n) }, "a", "ab")
	}
	// Size. The parser alone finds the edge, because each compilation takes hundreds of megabytes.
	for _, item := range []string{"a{1000}", "(a){1,1000}", "(?:a*|b+){999,}", "(?:ab|ac|d){1000}"} {
		refused := sort.Search(4000, func(n int) bool { return !parses(times(item, n)) })
		all = append(all, limit{times(item, refused-1), []string{"a"}}, limit{times(item, refused), nil})
	}
	// Characters in classes.
	for _, item := range []string{`\pL`, `(?:\pL)`, `(\p{Lu})`} {
		refused := sort.Search(30000, func(n int) bool { return !parses(times(item, n)) })
		all = append(all, limit{times(item, refused-1), []string{"a"}}, limit{times(item, refused), nil})
	}
	return all
}

func parses(pattern string) bool {
	_, err := syntax.Parse(pattern, syntax.Perl)
	return err == nil
}
