// Generators of YAML texts: mostly valid documents in every style, damaged ones, and heaps of indicators.

package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand"
	"strings"
	"unicode/utf16"

	"sigs.k8s.io/yaml"
)

type generator struct {
	*rand.Rand
	// anchors are those of the current document.
	anchors []string
}

var words = []string{
	"a", "b", "name", "nginx:1.27", "two words", "2001:db8::", "::1", "http://h:80/p?q=1#f", "a#b", "a:b", "-x", "--flag=1",
	"x-", "it's", `say "x"`, `back\slash`, "é", "日本語", "😀", "a\u00a0b", "100m", "1Gi", "50%", "a,b", "a[0]", "$(X)", "${y}", "<<", "=",
	"yes", "No", "on", "y", "null", "~", "true", "0", "-1", "017", "0x1F", "1_000", "1.50", "1e3", ".5", "1:30", "2001-01-02",
	"2026-01-02T03:04:05Z", "a\tb", "x ---", "...x",
}

var keys = []string{"a", "b", "c", "d", "name", "spec", "x.io/y", "two words", "é", "k:v", "-k", "1", "on", "1.5", "0x10"}

var escapes = []string{
	`\n`, `\t`, `\\`, `\"`, `\'`, `\0`, `\a`, `\b`, `\e`, `\f`, `\r`, `\v`, `\ `, `\_`, `\N`, `\L`, `\P`, `\x41`, `\xe9`, `\u00e9`,
	`\U0001F600`, "\\\t",
}

var indicators = []string{
	" ", " ", "  ", "\n", "\n", "\n ", "\n  ", "\t", "\r\n", "\r", "\u0085", "\u2028", "\u2029", ":", ": ", ": ", ":\n", "-", "- ", "- ", "?",
	"? ", ",", ", ", "[", "]", "{", "}", "[]", "{}", "#", " #", "'", "''", `"`, `\`, "|", ">", "|-", ">+", "|2", "|\n", "&a ", "&b", "*a", "*a ",
	"!", "! ", "!t ", "!!str ", "!!int ", "<<: ", "---", "\n---\n", "\n--- ", "...", "\n...\n", "%", "@", "`", "a", "a", "b", "a: ", "b: ", "1",
}

func (g *generator) pick(from ...string) string { return from[g.Intn(len(from))] }
func (g *generator) oneIn(n int) bool           { return g.Intn(n) == 0 }

func (g *generator) repeat(most int, part func() string) string {
	var text strings.Builder
	for range 1 + g.Intn(most) {
		text.WriteString(part())
	}
	return text.String()
}

func pad(columns int) string { return strings.Repeat(" ", max(columns, 0)) }

func (g *generator) document() string {
	g.anchors = nil
	text := g.pick("", "", "", "", "---\n", "# head\n", "\n", "%YAML 1.1\n---\n", "--- # c\n") + g.block(g.Intn(8)/7, 3)
	if g.oneIn(4) {
		text = strings.TrimSuffix(text, "\n")
	}
	if g.oneIn(6) {
		text = strings.ReplaceAll(text, "\n", g.pick("\r\n", "\r\n", "\r", "\u0085", "\u2028"))
	}
	return text
}

// block is a mapping or a list of whole lines.
func (g *generator) block(indent, depth int) string {
	isList := g.oneIn(3)
	return g.repeat(3, func() string {
		line := pad(indent)
		switch {
		case isList && depth > 0 && g.oneIn(3):
			return line + "- " + g.block(indent+2, depth-1)[indent+2:]
		case isList:
			line += "-"
		case g.oneIn(15):
			line += "? " + g.pick(keys...) + "\n" + pad(indent) + ":"
		case g.oneIn(10):
			return line + "<<: " + g.merged() + "\n"
		default:
			line += g.key() + g.pick(":", ":", ":", ":", " :")
		}
		return line + g.value(indent, depth) + g.pick("", "", "", "", "", "", "\n", "# c\n", "   \n", pad(indent+1)+"# c\n")
	})
}

func (g *generator) key() string {
	return fmt.Sprintf(g.pick("%s", "%s", "%s", "%s", "'%s'", `"%s"`), g.pick(keys...))
}

func (g *generator) merged() string {
	one := func() string {
		if len(g.anchors) > 0 && g.oneIn(2) {
			return "*" + g.pick(g.anchors...)
		}
		return "{" + g.key() + ": " + g.pick("1", "m") + "}"
	}
	if g.oneIn(3) {
		return "[" + one() + ", " + one() + "]"
	}
	return one()
}

func (g *generator) properties() string {
	text := ""
	if g.oneIn(7) {
		name := g.pick("p", "q", "r-1", "_2")
		g.anchors = append(g.anchors, name)
		text = " &" + name
	}
	if g.oneIn(15) {
		text += " " + g.pick("!!str", "!!str", "!", "!own", "!!map", "!!seq", "!<tag:yaml.org,2002:str>", "!!float")
	}
	return text
}

// value is the rest of an entry of the block at indent, with its line break.
func (g *generator) value(indent, depth int) string {
	end := g.pick("\n", "\n", "\n", "\n", " \n", " # c\n", "\t\n", "\t# c\n")
	if len(g.anchors) > 0 && g.oneIn(8) {
		return " *" + g.pick(g.anchors...) + end
	}
	text := g.properties()
	switch kind := g.Intn(12); {
	case kind < 3 && depth > 0:
		return text + "\n" + g.block(indent+[]int{0, 1, 2, 2, 2, 2, 4}[g.Intn(7)], depth-1)
	case kind < 5:
		return text + " " + g.flow(indent, 2) + end
	case kind < 7:
		return text + " " + g.blockScalar(indent)
	case kind < 8 && g.oneIn(2):
		return text + "\n"
	}
	return text + g.pick(" ", " ", " ", "  ", "\n"+pad(indent+2)) + g.scalar(indent) + end
}

// gap is white space within a scalar or a flow collection; a new line starts at the column least or a little deeper.
func (g *generator) gap(least int) string {
	if g.oneIn(2) {
		return g.pick(" ", " ", "  ", "\t")
	}
	return g.pick("\n", "\n", " \n", "\n\n", "\n \n\n") + pad(least+g.Intn(3))
}

func (g *generator) scalar(indent int) string {
	// Quoted lines may start at any column.
	least := g.Intn(indent + 2)
	switch g.Intn(5) {
	case 0:
		return "'" + g.repeat(3, func() string {
			return strings.ReplaceAll(g.pick(words...), "'", "''") + g.pick("", g.gap(least))
		}) + "'"
	case 1:
		return `"` + g.repeat(3, func() string {
			word := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(g.pick(words...))
			return word + g.pick("", g.gap(least), g.pick(escapes...), g.pick("", " ")+"\\\n"+g.pick("", "\n")+pad(least))
		}) + `"`
	case 2:
		return g.pick(words...) + g.gap(indent+1) + g.pick(words...)
	}
	return g.pick(words...)
}

func (g *generator) blockScalar(indent int) string {
	header := g.pick("|", ">") + g.pick("", "", "", "-", "+", "2", "1-", "+2") + g.pick("", "", "", " # c", " ") + "\n"
	return header + g.pick("", "", "", "\n", " \n") + pad(indent+2) + g.pick(words...) + "\n" + g.repeat(4, func() string {
		line := pad(indent+2) + g.pick("", "", "", " ", "\t", "# ", "- ") + g.pick(words...)
		return g.pick(line+"\n", line+"\n", line+" \n", "", "", "\n", pad(g.Intn(indent+5))+"\n")
	})
}

func (g *generator) flow(indent, depth int) string {
	isList := g.oneIn(2)
	var entries []string
	for range g.Intn(4) {
		entry := g.properties() + " "
		if depth > 0 && g.oneIn(4) {
			entry += g.flow(indent, depth-1)
		} else if entry += g.scalar(indent); strings.ContainsAny(entry, "?[{") && !g.oneIn(5) {
			entry = " x"
		}
		if isList == g.oneIn(8) {
			entry = g.pick("", "", "", "? ") + g.key() + ":" + g.pick(entry, entry, entry, entry, "", " ", entry[1:])
		}
		entries = append(entries, strings.TrimPrefix(entry, " "))
	}
	text := strings.Join(entries, g.pick(", ", ", ", ",", " ,", ","+g.gap(0), ", # c\n"))
	if len(entries) > 0 {
		text += g.pick("", "", "", ",", g.gap(0))
	}
	if isList {
		return "[" + text + "]"
	}
	return "{" + text + "}"
}

func (g *generator) damaged(text string) string {
	signs := []rune(text)
	for range 1 + g.Intn(2) {
		at := g.Intn(len(signs) + 1)
		before, after := string(signs[:at]), signs[at:]
		switch g.Intn(5) {
		case 0:
			signs = []rune(before)
		case 1:
			signs = []rune(before + string(after[min(1, len(after)):]))
		default:
			signs = []rune(before + g.pick(indicators...) + string(after))
		}
	}
	return string(signs)
}

func (g *generator) pieces() string {
	return g.pick("", "", "a: ", "- ", "[", "{", "a:\n ") + g.repeat(9, func() string { return g.pick(indicators...) })
}

// number is a text near those that resolve to numbers and dates.
func (g *generator) number() string {
	tag := g.pick("", "", "", "", "", "!!int ", "!!float ", "!!timestamp ")
	if tag == "!!timestamp " {
		return tag + g.pick("2001-1-2", "2001-02-29", "2000-02-29", "2001-12-31", "0000-01-01", "2001-13-1") + g.pick("", "T", "t", " ", "  ") +
			g.pick("", "3:4:5", "03:04:05", "24:00:00", "23:59:60", "3:04") + g.pick("", "", ".5", ",5", ".", ".1234567891") +
			g.pick("", "Z", "z", "+01:00", "-24:60", "+25:00", "+1", " Z")
	}
	return tag + g.pick("", "", "", "-", "+", ".") + g.repeat(4, func() string {
		return g.pick("0", "0", "1", "7", "9", "10", "_", ".", "e", "E", "e-", "e+", "0x", "0X", "0o", "0b", "0B", "f", "p", "-", "+",
			"400", "9223372036854775807", "9223372036854775808", "18446744073709551616", "inf", "nan")
	})
}

// tree is a value of JSON whose strings make the printer fold and quote.
func (g *generator) tree(depth int) any {
	switch kind := g.Intn(7); {
	case kind < 2 && depth > 0 || depth == 3:
		entries := map[string]any{}
		for range 1 + g.Intn(3) {
			entries[g.pick(keys...)] = g.tree(depth - 1)
		}
		return entries
	case kind < 3 && depth > 0:
		items := []any{}
		for range g.Intn(3) {
			items = append(items, g.tree(depth-1))
		}
		return items
	case kind < 4:
		return []any{nil, true, 0, -7, 1.5, 1e21, 1e-7, uint64(1) << 63}[g.Intn(8)]
	}
	between := g.pick(" ", " ", ": ", "\n", " \n", "\u2028", " #")
	return g.repeat(1+g.Intn(24), func() string { return g.pick(words...) + g.pick(" ", " ", between) }) + g.pick("", "z")
}

// printed is what kubectl prints.
func (g *generator) printed() string {
	text, err := yaml.Marshal(g.tree(3))
	if err != nil {
		panic(err)
	}
	return string(text)
}

// json is JSON as various encoders write it.
func (g *generator) json() string {
	value := map[string]any{g.pick("a", "b/c", `"`, `\`): g.pick(words...), "z": g.tree(g.Intn(3))}
	text, err := json.MarshalIndent(value, "", g.pick("", "  ", "\t"))
	if g.oneIn(2) {
		text, err = json.Marshal(value)
	}
	if err != nil {
		panic(err)
	}
	change := [][2]string{{"", ""}, {"/", `\/`}, {`":`, `" :`}, {`":`, "\"\n:"}, {"😀", `\ud83d\ude00`}, {`"z"`, `"a"`}, {"\n", "\r\n"}}[g.Intn(7)]
	return g.pick("", "", "", "", " ", "\t") + strings.ReplaceAll(string(text), change[0], change[1]) + g.pick("", "\n", "\n\t")
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return string(encoded)
}

// encoded has a byte order mark or invalid bytes, often near the end of the parser's first 512 bytes.
func (g *generator) encoded() string {
	text := g.document()
	if g.oneIn(2) {
		text = "#" + strings.Repeat(g.pick("x", "é"), g.Intn(260)) + "\n" + text + "\n---\n" + strings.Repeat("b: 😀\n", g.Intn(60))
	}
	text = g.pick(text, "\ufeff"+text, inUTF16(text, binary.LittleEndian), inUTF16(text, binary.BigEndian))
	if g.oneIn(2) {
		return text
	}
	at := g.Intn(len(text) + 1)
	fault := g.pick("\x00\x00", "\x1b", "\x7f", "\x80", "\xc2\x80", "\xc3", "\xc0\x80", "\xed\xa0\x80", "\xef\xbf\xbf", "\xd8\xd8", "\xdc\xdc")
	return text[:at] + g.pick(fault+text[at:], fault+text[at:], "")
}

// stream is several documents, some without content.
func (g *generator) stream() string {
	one := func() string {
		g.anchors = nil
		return g.pick("", "# c\n", "\n  \n", "a: |\n  ---\n  b\n", "a: b\n---c: d\n", "{\"a\":\n{}}\n", "x\n", g.block(0, 1), g.block(0, 1))
	}
	text := g.pick("", "---\n") + one() + g.repeat(4, func() string {
		return g.pick("---\n", "---\n", "--- # c\n", "---\t\n", "...\n---\n", "...\n%YAML 1.1\n---\n", "--- [a]\n---\n") + one()
	}) + g.pick("", "", "---", "...\n", "# end")
	switch g.Intn(8) {
	case 0:
		return strings.ReplaceAll(text, "\n", "\r\n")
	case 1:
		return inUTF16(text, binary.LittleEndian)
	}
	return text
}
