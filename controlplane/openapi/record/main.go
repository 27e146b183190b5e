// Record prints how Kubernetes' own packages filter OpenAPI v2 documents by path and merge them.
// The tests of keelson-openapi replay it.
//
//	cd controlplane/openapi/record && go run . > ../tests/recorded/merged.jsonl
//
// Documents come from a fixed seed, so that a new version of the packages shows up as a difference of answers alone.
package main

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"os"

	"k8s.io/kube-openapi/pkg/aggregator"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

const (
	cases     = 60
	documents = 3
)

type object = map[string]any

// names are few, so that documents often have the same ones; some are what others would be renamed to.
var names = []string{"io.a.Thing", "io.a.Thing_v2", "io.a.Part", "io.b.Thing", "io.b.List"}

func main() {
	random := rand.New(rand.NewSource(1))
	encoder := json.NewEncoder(os.Stdout)
	encoder.SetEscapeHTML(false)
	for range cases {
		var all []object
		for number := range documents {
			all = append(all, document(random, number))
		}
		merged := parse(all[0])
		var within []*spec.Swagger
		for number, source := range all[1:] {
			own := aggregator.FilterSpecByPathsWithoutSideEffects(parse(source), []string{prefix(number + 1)})
			within = append(within, parse(own))
			if err := aggregator.MergeSpecsIgnorePathConflictRenamingDefinitionsAndParameters(merged, own); err != nil {
				panic(err)
			}
		}
		if err := encoder.Encode(object{"documents": all, "within": within, "merged": merged}); err != nil {
			panic(err)
		}
	}
}

func prefix(number int) string {
	return fmt.Sprintf("/apis/%d.example.com/v1/", number)
}

// parse reads a document anew: merging changes what it is given.
func parse(document any) *spec.Swagger {
	text, err := json.Marshal(document)
	if err != nil {
		panic(err)
	}
	parsed := &spec.Swagger{}
	if err := parsed.UnmarshalJSON(text); err != nil {
		panic(err)
	}
	return parsed
}

func document(random *rand.Rand, number int) object {
	definitions, parameters, paths := object{}, object{}, object{}
	for _, name := range names {
		if random.Intn(3) > 0 {
			definitions[name] = definition(random)
		}
	}
	for _, name := range []string{"pretty", "limit"} {
		parameters[name] = object{"name": name, "in": "query", "type": pick(random, "string", "integer")}
	}
	for range 1 + random.Intn(4) {
		of := pick(random, prefix(number), prefix(number), prefix(0), "/version/")
		paths[of+pick(random, "things", "things/{name}", "parts")] = path(random)
	}
	return object{
		"swagger": "2.0", "info": object{"title": fmt.Sprint(number), "version": "v1"},
		"paths": paths, "definitions": definitions, "parameters": parameters,
	}
}

func definition(random *rand.Rand) object {
	// Upstream cannot add kinds to a type that has no extension at all.
	made := object{"type": "object", "description": pick(random, "one", "other"), "x-kubernetes-note": true}
	if random.Intn(2) == 0 {
		made["properties"] = object{"part": reference("definitions", names[random.Intn(len(names))])}
	}
	if random.Intn(2) == 0 {
		kinds := []object{}
		for _, group := range []string{"b.example.com", "a.example.com"} {
			if random.Intn(2) == 0 {
				kinds = append(kinds, object{"group": group, "version": pick(random, "v1", "v2"), "kind": "Thing"})
			}
		}
		made["x-kubernetes-group-version-kind"] = kinds
	}
	return made
}

func path(random *rand.Rand) object {
	answer := object{"description": "OK", "schema": reference("definitions", names[random.Intn(len(names))])}
	return object{
		"get":        object{"operationId": pick(random, "one", "other"), "responses": object{"200": answer}},
		"parameters": []object{reference("parameters", pick(random, "pretty", "limit"))},
	}
}

func reference(kind, name string) object {
	return object{"$ref": "#/" + kind + "/" + name}
}

func pick(random *rand.Rand, of ...string) string {
	return of[random.Intn(len(of))]
}
