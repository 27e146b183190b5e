// Record prints what cel-go, as Kubernetes sets it up, makes of expressions: whether they compile, what they are
// estimated to cost, what comes out and what that cost. The tests of keelson-cel replay it.
//
//	cd controlplane/cel/record && go run . functions > ../data/functions.txt
//	cd controlplane/cel/record && go run . grammar > ../data/grammar.txt
//	cd controlplane/cel/record && go run . expressions | gzip -9n > ../tests/recorded/expressions.jsonl.gz
//	cd controlplane/cel/record && go run . forms > ../tests/recorded/forms.jsonl
//	cd controlplane/cel/record && go run . patterns > ../tests/recorded/patterns.jsonl
//
// Expressions are those of upstream's own tests, read from their sources when this runs, the same with tokens changed,
// and calls of every function with generated arguments from a fixed seed.
package main

import (
	"fmt"
	"os"
)

func main() {
	switch {
	case len(os.Args) == 2 && os.Args[1] == "functions":
		functions()
	case len(os.Args) == 2 && os.Args[1] == "grammar":
		grammar()
	case len(os.Args) == 2 && os.Args[1] == "expressions":
		expressions()
	case len(os.Args) == 2 && os.Args[1] == "forms":
		forms()
	case len(os.Args) == 2 && os.Args[1] == "patterns":
		patterns()
	case len(os.Args) == 2 && os.Args[1] == "ask":
		ask()
	default:
		fmt.Fprintln(os.Stderr, "usage: go run . functions|grammar|expressions|forms|patterns|ask")
		os.Exit(2)
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
