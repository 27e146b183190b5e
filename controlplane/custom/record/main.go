// Record prints how apiextensions-apiserver prunes, defaults and validates custom objects, for schemas and objects from a fixed
// seed. The tests of keelson-custom replay it.
//
//	cd controlplane/custom/record && go run . | gzip -9n > ../tests/recorded/objects.jsonl.gz
//	go run . owners | gzip -9n > ../tests/recorded/owners.jsonl.gz
//	go run . columns > ../tests/recorded/columns.jsonl
//	go run . definitions | gzip -9n > ../tests/recorded/definitions.jsonl.gz
//	go run . forms > ../tests/recorded/forms.jsonl
//	go run . patterns > ../tests/recorded/patterns.jsonl
//	go run . matches > ../tests/recorded/matches.jsonl
//
// A line is a schema with its objects. Upstream walks maps in random order: where that shows, errors are recorded sorted.
package main

import (
	"bufio"
	"encoding/json"
	"math/rand"
	"os"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/klog/v2"
)

const (
	seed    = 37
	schemas = 420
	objects = 9
)

// Line is a schema and its objects.
type Line struct {
	Schema *apiextensionsv1.JSONSchemaProps `json:"schema"`
	Cases  []Case                           `json:"cases"`
}

// Case is an object and its results.
type Case struct {
	Object any `json:"object"`
	// The old object of an update.
	Old any `json:"old,omitempty"`
	// Only the status is written.
	Status bool `json:"status,omitempty"`
	// The decoding error. Of several, upstream reports a random one.
	Refused []string `json:"refused,omitempty"`
	// The paths of the pruned fields.
	Unknown []string `json:"unknown,omitempty"`
	// The stored object, if it differs from the input.
	Kept any `json:"kept,omitempty"`
	// The validation errors, as `type
	// message`.
	Errors []string `json:"errors,omitempty"`
	// The errors come in random order, and so are sorted here.
	Sorted bool `json:"sorted,omitempty"`
	// The set of errors is not deterministic.
	Chance bool `json:"chance,omitempty"`
}

func main() {
	klog.SetOutput(os.Stderr)
	out := bufio.NewWriter(os.Stdout)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	write := func(line any) { check(encoder.Encode(line)) }
	if len(os.Args) > 1 {
		map[string]func(func(any)){
			"owners": recordOwners, "columns": recordColumns, "definitions": recordDefinitions,
			"forms": recordForms, "patterns": recordPatterns, "matches": recordMatches,
		}[os.Args[1]](write)
		check(out.Flush())
		return
	}
	formats().record(write)
	for at := range int64(schemas) {
		random := &generator{rand.New(rand.NewSource(seed + at))}
		random.line().record(write)
	}
	check(out.Flush())
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// input is a schema, and objects in the order in which they come. Each may follow the one before.
type input struct {
	schema  *apiextensionsv1.JSONSchemaProps
	objects []map[string]any
	// Makes the objects instead, each of the one before.
	random *generator
}

func (in input) record(write func(any)) {
	server, err := newServer(in.schema)
	check(err)
	line := Line{Schema: in.schema}
	var before map[string]any
	for at, object := range in.objects {
		if in.random != nil {
			object = in.random.root(in.schema, before, at)
			in.random.mend(server, object)
		}
		kept := server.take(&line, object, before)
		if kept != nil {
			before = kept
		}
	}
	write(line)
}
