package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
)

// answerAll prints the answers to expressions in a policy.
func answerAll(o oracle, texts []string) {
	out := json.NewEncoder(os.Stdout)
	out.SetEscapeHTML(false)
	for _, text := range texts {
		check(out.Encode(o.answer("new", text)))
	}
}

// forms records every function that has both a global and a member form, with operands of known and of unknown size.
func forms() {
	o := oracle{environments(), activation()}
	long := "'/" + strings.Repeat("v1", 40) + "'"
	texts := []string{"''", "'/v1'", long, "'/é世'", long + " + '/a'", long + ".lowerAscii()", "object.metadata.name", "request.name", "dyn('/v1')",
		"url(" + long + ").getEscapedPath()", "url('https://example.com/v1').getHost()", "string(1)", "object.nothing", "dyn(1)"}
	var all []string
	both := func(name, first, rest string) {
		all = append(all, fmt.Sprintf("%s(%s)", name, strings.TrimSuffix(first+", "+rest, ", ")), fmt.Sprintf("(%s).%s(%s)", first, name, rest))
	}
	calls := map[string]func(){
		"matches": func() {
			for _, text := range texts {
				for _, pattern := range []string{"''", "'^/v1$'", "'^/(v[0-9]+(alpha|beta)?)+$'", "'^/' + 'v1'", "params.data.prefix", "dyn(1)"} {
					both("matches", text, pattern)
				}
			}
		},
		"size": func() {
			for _, operand := range append(texts, "b'abc'", "[1, 2]", "{'a': 1}", "variables.names", "object.spec.containers", "namespaceObject.metadata.labels") {
				both("size", operand, "")
			}
		},
		"ip": func() {
			for _, operand := range append(texts, "'10.0.0.1'", "'2001:db8:1:2:3:4:5:6'", "cidr('10.0.0.0/8')", "cidr('2001:db8:1:2:3:4:5:0/120')", "dyn(cidr('::/0'))", "dyn('2001:db8:1:2:3:4:5:6')") {
				both("ip", operand, "")
			}
		},
	}
	styles := map[string]map[bool]bool{}
	for _, function := range callable(o.envs["patch"]) {
		if styles[function.name] == nil {
			styles[function.name] = map[bool]bool{}
		}
		styles[function.name][function.member] = true
	}
	for _, name := range slices.Sorted(maps.Keys(styles)) {
		if len(styles[name]) == 2 {
			if calls[name] == nil {
				panic(name + " has both forms: add its calls")
			}
			calls[name]()
		}
	}
	answerAll(o, all)
}

// patterns records each function that compiles a pattern, with the pattern as a constant and as a computed value.
func patterns() {
	var all []string
	for _, one := range [][2]string{
		{`^\${[a-z]+}$`, "${home}"}, {`^\p{L}{1,256}$`, "é世"}, {`\p{L}{1000}`, "a"}, {`a{,2}`, "a{,2}"}, {`[\w-.]+`, "a-b.é"}, {`\Q.*\E+`, ".**"}, {`\101\<`, "A<"},
		{`\d+|\s`, "1٢\v3"}, {`\B`, "aé b"}, {`(?i)\W|k`, "ſK"}, {`[a&&b]`, "a&"}, {`a*`, "baaéa"}, {``, "é世"}, {`(|a)*`, "aa"}, {`\pL`, "\u1c89a"},
		{`a**`, "a"}, {`a{1001}`, "a"}, {`(?x)a`, "a"}, {`\u0041`, "A"}, {`\p{Alphabetic}`, "a"}, {`(?<!a)b`, "b"}, {`[z-a]`, "a"}, {`(a`, "a"}, {`\1`, "a"},
	} {
		text := strconv.Quote(one[1])
		for _, pattern := range []string{strconv.Quote(one[0]), "[" + strconv.Quote(one[0]) + "][variables.count - 7]"} {
			for _, form := range []string{"%s.matches(%s)", "matches(%s, %s)", "%s.find(%s)", "%s.findAll(%s)", "%s.findAll(%s, 2)", "%s.findAll(%s, 0)"} {
				all = append(all, fmt.Sprintf(form, text, pattern))
			}
		}
	}
	// The check of literals looks at the first argument, which in the global form is the text.
	all = append(all, "matches('(', 'a')", "'('.matches('a')")
	// Few matches in a text of two million characters.
	all = append(all, "('aa'"+strings.Repeat(".replace('a', 'aaaaaaaaaa')", 6)+" + 'b').findAll('b')")
	answerAll(oracle{environments(), activation()}, all)
}
