// Record prints the tables of Go's regexp, and its results for patterns and texts. The tests of keelson-regexp replay the results.
// Run it with the Go release that builds the pinned Kubernetes.
//
//	cd controlplane/regexp/record && go run . unicode > ../data/unicode.txt
//	cd controlplane/regexp/record && go run . patterns | gzip -9n > ../tests/recorded/patterns.jsonl.gz
//
// The patterns are those of written.go and limits.go, and generated ones from a fixed seed. For a larger comparison, give the
// number of generated patterns after "patterns", and do not commit the result.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"regexp"
	"strconv"
)

// Line is a pattern with its error, or with its results.
type Line struct {
	// The test that replays it.
	Set     string `json:"set"`
	Pattern string `json:"pattern"`
	Error   string `json:"error,omitempty"`
	Cases   []Case `json:"cases,omitempty"`
}

// Case is a text with the results of MatchString and FindAllStringIndex.
type Case struct {
	Text    string  `json:"text"`
	Matches bool    `json:"matches,omitempty"`
	All     [][]int `json:"all,omitempty"`
}

func main() {
	out := bufio.NewWriter(os.Stdout)
	switch {
	case len(os.Args) == 2 && os.Args[1] == "unicode":
		tables(out)
	case len(os.Args) == 2 && os.Args[1] == "patterns":
		patterns(out, 4000)
	case len(os.Args) == 3 && os.Args[1] == "patterns":
		count, err := strconv.Atoi(os.Args[2])
		check(err)
		patterns(out, count)
	default:
		fmt.Fprintln(os.Stderr, "usage: go run . unicode|patterns [COUNT]")
		os.Exit(2)
	}
	check(out.Flush())
}

func patterns(out *bufio.Writer, generated int) {
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	g := generator{rand.New(rand.NewSource(37))}
	seen := map[string]bool{}
	write := func(set, pattern string, texts func() []string) {
		if seen[pattern] {
			return
		}
		seen[pattern] = true
		line := Line{Set: set, Pattern: pattern}
		if compiled, err := regexp.Compile(pattern); err != nil {
			line.Error = err.Error()
		} else {
			for _, text := range texts() {
				line.Cases = append(line.Cases, Case{text, compiled.MatchString(text), compiled.FindAllStringIndex(text, -1)})
			}
		}
		check(encoder.Encode(line))
	}
	for _, group := range written {
		for _, pattern := range group.patterns {
			write("written", pattern, func() []string { return append(g.texts(pattern), group.texts...) })
		}
	}
	for _, name := range classNames() {
		for _, pattern := range []string{`\p{` + name + `}`, `(?i)[^\p{` + name + `}]`} {
			write("unicode", pattern, func() []string { return []string{g.edges(pattern)} })
		}
	}
	for _, one := range limits() {
		write("limits", one.pattern, func() []string { return one.texts })
	}
	for at := range generated {
		pattern := g.pattern(at)
		write("generated", pattern, func() []string { return g.texts(pattern) })
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
