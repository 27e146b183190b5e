package main

import (
	"fmt"
	"io"
	"maps"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// classNames are the names that Go's unicode package knows, and the three that regexp adds. Not all are accepted in patterns.
func classNames() []string {
	names := []string{"Any", "ASCII", "Assigned"}
	names = slices.AppendSeq(names, maps.Keys(unicode.Categories))
	names = slices.AppendSeq(names, maps.Keys(unicode.CategoryAliases))
	names = slices.AppendSeq(names, maps.Keys(unicode.Scripts))
	slices.Sort(names)
	return names
}

// members are the ranges of a pattern that is one class, as pairs of first and last; nil if the pattern is invalid.
func members(pattern string) []rune {
	tree, err := syntax.Parse(pattern, syntax.Perl)
	switch {
	case err != nil:
		return nil
	case tree.Op == syntax.OpAnyChar:
		return []rune{0, unicode.MaxRune}
	case tree.Op == syntax.OpLiteral:
		return []rune{tree.Rune[0], tree.Rune[0]}
	}
	return tree.Rune
}

func spans(ranges []rune) []string {
	var texts []string
	for pair := range slices.Chunk(ranges, 2) {
		if pair[0] == pair[1] {
			texts = append(texts, fmt.Sprintf("%x", pair[0]))
		} else {
			texts = append(texts, fmt.Sprintf("%x-%x", pair[0], pair[1]))
		}
	}
	return texts
}

// tables asks the parser for each class, so that names and members are those of patterns.
func tables(out io.Writer) {
	fmt.Fprintf(out, "# Unicode %s as Go's regexp has it: see record/main.go. Code points are hexadecimal.\n", unicode.Version)
	fmt.Fprintln(out, "# class NAMES;MEMBERS;FURTHER MEMBERS UNDER (?i)")
	fmt.Fprintln(out, "# fold CYCLES OF SIMPLE CASE FOLDING")
	var order []string
	names := map[string][]string{}
	for _, name := range classNames() {
		plain := spans(members(`\p{` + name + `}`))
		if plain == nil {
			continue
		}
		further := slices.DeleteFunc(spans(members(`(?i)\p{`+name+`}`)), func(span string) bool { return slices.Contains(plain, span) })
		table := strings.Join(plain, " ") + ";" + strings.Join(further, " ")
		if names[table] == nil {
			order = append(order, table)
		}
		names[table] = append(names[table], strings.ToLower(strings.ReplaceAll(name, "_", "")))
	}
	for _, table := range order {
		fmt.Fprintf(out, "class %s;%s\n", strings.Join(names[table], " "), table)
	}
	var cycles []string
	for first := rune(0); first <= unicode.MaxRune; first++ {
		cycle, next := fmt.Sprintf("%x", first), unicode.SimpleFold(first)
		for ; next > first; next = unicode.SimpleFold(next) {
			cycle += fmt.Sprintf(",%x", next)
		}
		if next == first && strings.Contains(cycle, ",") {
			cycles = append(cycles, cycle)
		}
	}
	for line := range slices.Chunk(cycles, 12) {
		fmt.Fprintln(out, "fold", strings.Join(line, " "))
	}
}
