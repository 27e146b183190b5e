// Texts that were written one by one: where YAML 1.1 and 1.2 differ, every error of the parser, and its limits.

package main

import (
	"encoding/binary"
	"fmt"
	"strings"
)

var texts = []string{
	// Quoted lines at any column.
	"a:\n  b: 'one\n  two'\n", "a:\n  b: \"one\ntwo\"\n", "- a: \"one\\\n  two\"\n", "a: 'x\n---\n'", "a: 'x\n... '", "a: 'x\n---x'", "a: 'x",
	"a: \"x\\", "a: 'x'#c", "a: 'x' y", "'a\nb': c",
	// Colons, question marks and indentation in flow collections.
	"[2001:db8::]", "a: [2001:db8::, ::1]", "[a:]", "[a:,b]", "{a:}", "{a:1}", "{a:[1]}", `{"a":1}`, `["a":1]`, "[:a]", "[?a]", "[a?b]",
	"[http://a/?b]", "[? ]", "[? ]]", "[? : a]", "[a: b, c]", "{a, b}", "{: a}", "{? }", "[,]", "[a,,]", "[-]", "[- a]", "[-a]", "a: [\nb\n]", "a: {\nb: c\n}",
	"{a\n: b}", "[]: a", "{}: a", "a: b\n[]: c", "- {}: a", "[[]: a]", "[a]: b", "{a: b}: c", "[a]#c", "[a] b", "[a", "{a: b", "]", "a: }", "a: {{ x }}",
	// Block scalars.
	"a: |\n  x", "a: >\n  x", "a: |+\n  x", "a: |\n  x\n  ", "a: |\n  x\n   ", "a: |+\n  x\n\n ", "a: |", "a: |\n", "a: |+\n\n", "a: |\n\n   \n  x\n",
	"|\nx\n", "--- |\n x\n", "--- |1\n x\n", "a: |0\n x", "a: |10\n x", "a: |--\n x", "a: |#c\n x", "a: | x", "a:\n|\n x\n", "a: |\n\tx", "a: |\n \tx",
	"a: |\n  x\n\ty", "a: |\n  x\n  \ty", "a: >\n  x\n\n   y\n  z\n", "a: |\n  x\n # c\nb: 1",
	// Tabs.
	"a:\tb", "a:\n\tb: c", "-\ta", "?\ta", "a: b\n\t\nc: d", "a: 'b'\n\t\nc: d", "a: 1\n\t# c\n", "a: [\n\tb\n]", "a: [b\n\t]", "\t{}", "a:\n \tb", "a: b\n \tc", "a\t: b",
	// Line breaks.
	"a: b\r\nc: |\r\n  x\r\n  y\r\n", "a: b\rc: d", "a: b\u0085c: d", "a: b\u2028c: d", "a: 'b\u2028 c\u0085d'", "# c\u2029a: b", "a: |\n x\u2028 y\u0085",
	// Escapes.
	`"\/"`, `{"a":"\/"}`, `{"a":"\\/"}`, `"\'"`, `"\q"`, `"\x4"`, `"\ud83d\ude00"`, `"\U00110000"`, `"\UFFFFFFFF"`, `"\ufffe\u0000"`,
	// Encodings.
	"\ufeff", "\ufeffa: b\nc: d", "\ufeff# c\na: b", "\ufeff---\na: b", "\ufeff{\"a\":1}", "a: b\n\ufeffc: d and more\n", "a: x\ufeffy and more", "\xff\xfe", "\xfe\xff\x00", "a\x00:\x00 \x00b\x00",
	"\xff\xfe\x00\x00a\x00\x00\x00", "\xff\xfe\x00\xd8", "\xff\xfe\x00\xd8a\x00", "\xff\xfe\x00\xdc", "a: \xff", "a: \xe9x y", "a: \xe9", "a: \xc0\x80", "a: \xed\xa0\x80",
	"a: \xf4\x90\x80\x80", "a: \x1b[0m", "a: '\x7f'", "# \x01", "a: \u0080", "a: b\n---\nc: \xff", "a: b\n---\nc: d\xc3",
	// Anchors, aliases and merge keys.
	"a: &x.y 1", "a: &é 1", "a: & 1", "a: *", "a: *x", "&a a: *a", "a: &a 1\n*a: b", "a: &a 1\n*a : b", "[&a, *a]", "&a [*a]", "&a {b: *a}", "&a {<<: *a}", "&a [{<<: *a}]",
	"[&a [&a x, *a], *a]", "&a &b c", "&a *a", "a: &a\n- b\nc: *a", "a: &a[1]", "a: *.example.com", "a: 1\n<<: {a: 2}", "<<: {a: 2}\na: 1", "<<: [{a: 1}, {a: 2}]",
	"<<: a", "<<:", "<<: [[]]", "<<: []", "a: &a [{b: 1}]\n<<: *a", "'<<': {a: 1}", "! '<<': {a: 1}", "!!merge '<<': {a: 1}", "!!str <<: {a: 1}", "a: &m <<\n*m : {b: 1}",
	// Tags and directives.
	"! 1", "!", "!!str", "!!int", "!!null", "!!null x", "!!bool 1", "!!bool 'on'", "!!int 1.0", "!!int <<", "!!float 1", "!!float 18446744073709551615", "!!int 2001-01-02",
	"!!timestamp 1", "!!binary aGk=", "!!binary aGl=", "!!binary aGk", "!!binary |\n aG\n k=\n", "!!binary a Gk=", "!!binary /w==", "!!set {a, b}", "!!null [a]", "!!omap [a: 1]",
	"!<!!int> 1", "!<tag:yaml.org,2002:int> '1'", "!<> a", "!<a b", "!! a", "!a!b c", "!a{ b", "[!a, b]", "[!!str]", "!!%69nt '1'", "!%6 a", "!%80 a", "!%c3%28 a", "!%c3%a9 a", "!a !b c",
	"%YAML 1.1\n---\na", "%YAML 1.2\n---\na", "%YAML 01.01#c\n---", "%YAML 1.1\n%YAML 1.1\n---", "%YAML 1.1\na", "%YAML 1\n", "%YAML .1", "%YAML 1.111", "%YAML 1.1 x", "%OTHER x\n---", "%", "%a.",
	"%TAG !e! tag:yaml.org,2002:i\n--- !e!nt '1'", "%TAG !! x\n--- !!int '1'", "%TAG ! tag:yaml.org,2002:\n--- !int '1'", "%TAG ! a\n%TAG ! b\n---", "%TAG e x", "%TAG !e x", "%TAG !e!x", "%TAG !e! ", "%TAG !e! x{",
	// Documents.
	"", "\n", "# c", "---", "...", "...\na", "--- a", "--- a: b", "---\n---\na", "a: b\n---\n[", "a: b\n--- @", "a: b\n...\n@", "a\n---b", "  a: 1\nb: 2", "{}\n{}", "{} @", "a: 1\n%x", "- a\nb: c",
	// Block collections.
	"a: b: c", "a: - b", "a: ? b", "a: 1\nb\n", "a: 1\nb", "a:\n  b: 1\n c: 2", "a: 1\n  b: 2", "a:\n- b\n- c\nd:", ": a", "a: 1\n: b", "? a\n? b", "?\n: a", "? - a\n: b", "- - a\n  - b", "-\n-", "a: @b", "a: `b", "a: %b",
	// Keys and values that JSON lacks.
	"~: a", "~:", "~: [a, ~, {b: 1.5}]", "18446744073709551615: a", "? [a, 1, ~, 1.0, true, 1e30]\n: b", "? {a: [], b: {}}", "1e300: a", "-1e300: a", "0.1: a", "1e7: a", "16777217.0: a", "-0.0: a", ".nan: a", ".nan: a\n.nan: a",
	"a: .nan", "a: -.inf", "b: .nan\na: .inf", "a: .inf\na: 1", "a: .inf\nb: {~: c}", "a: .inf\nb: !!int c", "a: {~: b}\na: c", "a: {~: 1, ~: 2}\na: c", "1: a\n0x1: b\n1.5: c\n1.50: d\nyes: e\non:\n\n  f",
	"[-0, -0.0, 0b-1, 0b+1, -0b-1, 0o8, 08, 1__0, _1, 1_, .5_0, ._5, .5e1_0, +.5, 1e400, 0x_f, 0x1p2, 1., 1.e1, 1e-400, 1e21, -9223372036854775809, +18446744073709551615]",
	`{"a":-0,"b":-0.0,"c":1E5,"d":1e-7,"e":9007199254740993,"f":1.0}`, `{"a":1e400}`,
}

func written() []string {
	all := append([]string{}, texts...)
	manifest := "kind: ConfigMap\r\ndata:\r\n  é: 😀\r\n"
	all = append(all, inUTF16(manifest, binary.LittleEndian), inUTF16(manifest, binary.BigEndian))
	// The longest key without a question mark.
	for length := 1021; length <= 1025; length++ {
		key := strings.Repeat("k", length)
		all = append(all, key+": a", "a: b\n"+strings.Repeat("é", length)+": a", `{"`+key+`":1}`)
	}
	// An invalid byte in the block after the first document's end, or in the same one.
	for length := 495; length <= 515; length++ {
		all = append(all, "a: "+strings.Repeat("x", length)+"\n---\nb: c\xff\n")
	}
	// Both sides of the limit of aliases.
	for count := 190; count <= 215; count++ {
		all = append(all, fmt.Sprintf("- &a [%s]\n", strings.Repeat("0,", 198))+strings.Repeat("- *a\n", count))
	}
	return all
}
