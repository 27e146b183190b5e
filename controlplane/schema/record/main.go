// Record prints what sigs.k8s.io/yaml makes of written and generated YAML texts. The unit tests of keelson-schema replay it.
//
//	cd controlplane/schema/record && go run . | gzip -9n > ../tests/recorded/yaml.jsonl.gz
//
// Inputs come from a fixed seed, so that a new version of the packages shows up as a difference of answers alone. With -seed
// and -rounds it prints other texts, which the test reads from the file that KEELSON_YAML_RECORDING names.
package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"math/rand"
	"os"
	"regexp"

	goyaml "go.yaml.in/yaml/v2"
	"sigs.k8s.io/yaml"
)

// answer is the result of YAMLToJSON, and the error that only YAMLToJSONStrict has.
type answer struct {
	JSON   string `json:"json,omitempty"`
	Error  string `json:"error,omitempty"`
	Strict string `json:"strict,omitempty"`
}

type record struct {
	Family string `json:"family"`
	YAML   []byte `json:"yaml"`
	answer
	// LeftOut counts the later documents that are not null; only for streams.
	LeftOut *int `json:"leftOut,omitempty"`
}

func ask(text []byte) answer {
	converted, err := yaml.YAMLToJSON(text)
	if err != nil {
		return answer{Error: err.Error()}
	}
	found := answer{JSON: string(converted)}
	if _, err := yaml.YAMLToJSONStrict(text); err != nil {
		found.Strict = err.Error()
	}
	return found
}

var dependsOnOrder = regexp.MustCompile(`^unsupported map key|^json: |"([-+.0-9e]+|true|false)":`)

// isStable is false where the order of a Go map decides: between two unsupported keys, or two that become one string.
func isStable(text []byte, first answer) bool {
	if !dependsOnOrder.MatchString(first.JSON + first.Error) {
		return true
	}
	for range 150 {
		if ask(text) != first {
			return false
		}
	}
	return true
}

func leftOut(text []byte) *int {
	decoder, count := goyaml.NewDecoder(bytes.NewReader(text)), 0
	for at := 0; ; at++ {
		var value any
		if err := decoder.Decode(&value); err == io.EOF {
			return &count
		} else if err != nil {
			return nil
		}
		if at > 0 && value != nil {
			count++
		}
	}
}

func main() {
	seed := flag.Int64("seed", 1, "seed of the generated texts")
	rounds := flag.Int("rounds", 500, "rounds of generated texts")
	flag.Parse()
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	seen := map[string]bool{}
	add := func(family, text string) {
		found := record{Family: family, YAML: []byte(text), answer: ask([]byte(text))}
		if seen[text] || !isStable(found.YAML, found.answer) {
			return
		}
		seen[text] = true
		if family == "stream" {
			found.LeftOut = leftOut(found.YAML)
		}
		if err := encoder.Encode(found); err != nil {
			panic(err)
		}
	}
	for _, text := range written() {
		add("written", text)
	}
	g := &generator{Rand: rand.New(rand.NewSource(*seed))}
	for range *rounds {
		add("document", g.document())
		add("document", g.document())
		add("damaged", g.damaged(g.document()))
		add("damaged", g.damaged(g.document()))
		add("pieces", g.pieces())
		add("pieces", g.pieces())
		add("scalar", "a: "+g.number())
		add("printed", g.printed())
		add("json", g.json())
		add("encoded", g.encoded())
		add("stream", g.stream())
	}
}
