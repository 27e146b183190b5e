package main

import (
	"math/rand"
	"regexp/syntax"
	"strings"
	"unicode"
	"unicode/utf8"
)

type generator struct{ *rand.Rand }

func (g generator) pick(choices ...string) string { return choices[g.Intn(len(choices))] }

// pieces are parts of the syntax, whole and broken.
var pieces = strings.Fields(`a b c k K s S é É ß ſ K σ ς 世 😀 0 1 7 8 _ - , : = ! < > P i m U x . ^ $ | | ( ( ) ) (?: (?i) (?i: (?s) (?m) (?U) (?-i)
	(? (?P<n> (?<n> (?P [ [ ] ] [^ [: :] [:alpha:] [:^word:] [:no:] * + ? *? { } {2} {0} {1,} {2,3} {3,2} {,2} {01} {1001} {40} \ \\ \d \D \w \W \s \S
	\b \B \A \z \Z \Q \E \p \pL \PL \p{ \p{Lu} \P{^Greek} \x \x4 \x41 \x{ \x{e9} \0 \1 \12 \n \t \. \- \] \e && ~~ -- a-z z-a`)

// pattern alternates between loose pieces, which are mostly invalid, and three kinds of valid patterns.
func (g generator) pattern(at int) string {
	switch at % 4 {
	case 0:
		var text strings.Builder
		for range 1 + g.Intn(7) {
			text.WriteString(g.pick(pieces...))
		}
		return text.String()
	case 1:
		// Few letters and many empty matches: the order of preference decides.
		return g.expression(3, func() string { return g.pick("a", "a", "b", "", "", "ab", ".", `\b`, "^", "$") })
	case 2:
		// Common beginnings.
		return g.expression(2, func() string {
			return g.pick("a", "a", "ab", "abc", "A", "[Aa]", "[ab]", "[ab]{2}", "(?i:ab)", "a{2}", "b")
		})
	}
	return g.pick("", "", "(?i)", "(?m)", "(?s)", "(?U)", "^") + g.expression(2, g.atom)
}

func (g generator) atom() string {
	if g.Intn(4) > 0 {
		return g.pick("a", "b", "k", "S", "é", "σ", "世", "1", "-", " ", `\n`, ".", "^", "$", `\b`, `\B`, `\A`, `\z`, `\d`, `\w`, `\W`, `\s`, `\S`, `\pL`, `\P{Ll}`, `\Qa.\E`, "{", "}", "]")
	}
	class := g.pick("[", "[", "[^")
	for range 1 + g.Intn(3) {
		class += g.pick("a", "a-f", "j-t", "K", "Z-a", "é", "Σ", "α-ω", `\d`, `\W`, `\s`, `\p{Lu}`, `\PL`, "[:upper:]", "[:^alpha:]", "&&", "_", `\n`, `\x{17f}`)
	}
	return class + g.pick("]", "]", "-]")
}

func (g generator) expression(depth int, atom func() string) string {
	branches := make([]string, 1+g.Intn(2)*g.Intn(4))
	for at := range branches {
		for range 1 + g.Intn(3) {
			item := atom()
			if depth > 0 && g.Intn(4) == 0 {
				item = g.pick("(", "(?:", "(?:", "(?:", "(?i:", "(?U:") + g.expression(depth-1, atom) + ")"
			}
			if item != "" && !strings.HasSuffix(item, "2}") && g.Intn(3) == 0 {
				item += g.pick("*", "*", "+", "?", "{0}", "{1}", "{2}", "{0,2}", "{1,3}", "{2,}") + g.pick("", "", "?")
			}
			branches[at] += item
		}
	}
	return strings.Join(branches, "|")
}

var letters = strings.Split("a a a b b c A B k K K s S ſ é É σ ς Σ 世 😀 1 ٣ _ - . \n \t \v \u00a0", " ")

// texts are texts that probably match, the same with a change, and unrelated ones. The last is long and ASCII.
func (g generator) texts(pattern string) []string {
	tree, err := syntax.Parse(pattern, syntax.Perl)
	check(err)
	noise := func(most int) (text string) {
		for range g.Intn(most + 1) {
			text += g.pick(letters...)
		}
		return text
	}
	changed := []rune(g.sample(tree) + " ")
	changed[g.Intn(len(changed))] = []rune(g.pick(letters...))[0]
	ascii := strings.Map(func(r rune) rune { return min(r, '~') }, g.sample(tree)+noise(1))
	padding := strings.Repeat(g.pick("a", "b", "-", "\n", "a "), 300)
	return []string{
		"", g.sample(tree), noise(2) + g.sample(tree) + g.sample(tree) + noise(2), string(changed), noise(8),
		g.pick(padding+ascii, ascii+padding),
	}
}

// sample is a text that the tree matches, if its assertions happen to hold.
func (g generator) sample(tree *syntax.Regexp) (text string) {
	count := 1
	switch tree.Op {
	case syntax.OpLiteral:
		for _, r := range tree.Rune {
			for tree.Flags&syntax.FoldCase != 0 && g.Intn(2) == 0 {
				r = unicode.SimpleFold(r)
			}
			text += string(r)
		}
		return text
	case syntax.OpCharClass:
		if len(tree.Rune) == 0 {
			return ""
		}
		return string(tree.Rune[g.Intn(len(tree.Rune))])
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return g.pick(letters...)
	case syntax.OpAlternate:
		return g.sample(tree.Sub[g.Intn(len(tree.Sub))])
	case syntax.OpStar:
		count = g.Intn(3)
	case syntax.OpPlus:
		count = 1 + g.Intn(2)
	case syntax.OpQuest:
		count = g.Intn(2)
	case syntax.OpRepeat:
		count = tree.Min + g.Intn(2)
	}
	for range count {
		for _, sub := range tree.Sub {
			text += g.sample(sub)
		}
	}
	return text
}

// edges is a text of characters at and beside the ends of a class's ranges.
func (g generator) edges(pattern string) string {
	text := []rune("aA1 ")
	ends := members(pattern)
	for range min(len(ends), 12) {
		end := ends[g.Intn(len(ends))]
		for _, r := range []rune{end - 1, end, end + 1} {
			if utf8.ValidRune(r) {
				text = append(text, r)
			}
		}
	}
	return string(text)
}
