package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// published is a schema of the OpenAPI document that a release publishes.
type published struct {
	Ref                  string                `json:"$ref"`
	AllOf                []published           `json:"allOf"`
	Type                 string                `json:"type"`
	Format               string                `json:"format"`
	Items                *published            `json:"items"`
	AdditionalProperties json.RawMessage       `json:"additionalProperties"`
	Properties           map[string]*published `json:"properties"`
	Required             []string              `json:"required"`
	Default              json.RawMessage       `json:"default"`
	ListType             string                `json:"x-kubernetes-list-type"`
	ListMapKeys          []string              `json:"x-kubernetes-list-map-keys"`
	MapType              string                `json:"x-kubernetes-map-type"`
	PatchStrategy        string                `json:"x-kubernetes-patch-strategy"`
	PatchMergeKey        string                `json:"x-kubernetes-patch-merge-key"`
	Unions               []struct {
		Discriminator string            `json:"discriminator"`
		Fields        map[string]string `json:"fields-to-discriminateBy"`
	} `json:"x-kubernetes-unions"`
}

// readPublished reads the schemas of the documents in the module of a release, by name.
func readPublished(t *testing.T, minor string) map[string]*published {
	release, err := os.ReadFile(filepath.Join("recorded", minor, "release"))
	if err != nil {
		t.Fatal(err)
	}
	output, err := goCommand("mod", "download", "-json", "k8s.io/kubernetes@v"+strings.TrimSpace(string(release)))
	if err != nil {
		t.Fatal(err)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(output, &module); err != nil {
		t.Fatal(err)
	}
	names, err := filepath.Glob(filepath.Join(module.Dir, "api/openapi-spec/v3/*.json"))
	if err != nil || len(names) == 0 {
		t.Fatalf("no documents in %s: %v", module.Dir, err)
	}
	all := map[string]*published{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		var document struct {
			Components struct{ Schemas map[string]*published }
		}
		if err := json.Unmarshal(text, &document); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for schema, one := range document.Components.Schemas {
			all[schema] = one
		}
	}
	return all
}

// property is the OpenAPI description of a field.
type property struct {
	Shape, ListType, ListMapKeys, MapType, PatchStrategy, PatchMergeKey, Default string
	Required                                                                     bool
}

func TestTheOpenAPIDocumentsSayTheSame(t *testing.T) {
	for _, minor := range minors {
		schemas := readPublished(t, minor)
		byShort := map[string]*dataPackage{}
		for _, held := range readData(t, minor) {
			byShort[held.short] = held
		}
		compared := 0
		for _, held := range byShort {
			for _, one := range held.types {
				schema := schemas[held.openAPI+"."+one.name]
				if one.word != "type" || schema == nil {
					continue
				}
				where := minor + " " + held.short + "." + one.name
				expected, got := propertiesIn(schema), propertiesOf(held, one, byShort)
				for name, said := range expected {
					if said != got[name] {
						t.Errorf("%s.%s says %+v, not %+v", where, name, said, got[name])
					}
					compared++
				}
				for name := range got {
					if _, ok := expected[name]; !ok {
						t.Errorf("%s.%s is not in the documents", where, name)
					}
				}
				if atomic := slices.Contains(one.rest, "struct=atomic"); atomic != (schema.MapType == "atomic") {
					t.Errorf("%s is atomic: %v, in the documents %q", where, atomic, schema.MapType)
				}
				compareUnion(t, where, one, schema)
			}
		}
		if compared < 2900 {
			t.Errorf("minor %s: only %d fields compared", minor, compared)
		}
	}
}

func compareUnion(t *testing.T, where string, one *dataType, schema *published) {
	if slices.Contains(one.rest, "union") != (len(schema.Unions) > 0) {
		t.Errorf("%s is a union: %v, in the documents: %v", where, one.rest, schema.Unions)
		return
	}
	if len(schema.Unions) == 0 {
		return
	}
	discriminator, members := "", map[string]string{}
	for _, field := range one.fields {
		switch name := field.value("go"); {
		case field.has("discriminator"):
			discriminator = field.name
		case name != "":
			members[field.name] = name
		default:
			members[field.name] = strings.ToUpper(field.name[:1]) + field.name[1:]
		}
	}
	if union := schema.Unions[0]; union.Discriminator != discriminator || !reflect.DeepEqual(union.Fields, members) {
		t.Errorf("%s is a union by %q of %v, not by %q of %v", where, union.Discriminator, union.Fields, discriminator, members)
	}
}

// propertiesIn are the properties according to a published document.
func propertiesIn(schema *published) map[string]property {
	properties := map[string]property{}
	for name, one := range schema.Properties {
		properties[name] = property{
			Shape: shapeIn(one), ListType: one.ListType, ListMapKeys: strings.Join(one.ListMapKeys, ","), MapType: one.MapType,
			PatchStrategy: one.PatchStrategy, PatchMergeKey: one.PatchMergeKey,
			Default: sayingSomething(compact(one.Default)), Required: slices.Contains(schema.Required, name),
		}
	}
	return properties
}

func compact(text json.RawMessage) string {
	if text == nil {
		return "null"
	}
	var value any
	_ = json.Unmarshal(text, &value)
	again, _ := json.Marshal(value)
	return string(again)
}

func shapeIn(one *published) string {
	const prefix = "#/components/schemas/"
	switch {
	case len(one.AllOf) == 1:
		return strings.TrimPrefix(one.AllOf[0].Ref, prefix)
	case one.Ref != "":
		return strings.TrimPrefix(one.Ref, prefix)
	case one.Type == "array":
		return "[]" + shapeIn(one.Items)
	case one.Type == "object" && one.AdditionalProperties != nil:
		var inner published
		_ = json.Unmarshal(one.AdditionalProperties, &inner)
		return "map " + shapeIn(&inner)
	}
	return strings.TrimSuffix(one.Type+"/"+one.Format, "/")
}

// propertiesOf are the properties according to the data.
func propertiesOf(held *dataPackage, one *dataType, all map[string]*dataPackage) map[string]property {
	properties := map[string]property{}
	if slices.Contains(one.rest, "kind") {
		properties["apiVersion"], properties["kind"] = property{Shape: "string"}, property{Shape: "string"}
	}
	for _, field := range one.fields {
		if field.has("inline") {
			home, name := resolve(held, strings.TrimPrefix(field.kind, "*"), all)
			for inner, said := range propertiesOf(home, home.types[name], all) {
				properties[inner] = said
			}
			continue
		}
		mapType := field.value("map")
		if mapType == "" {
			mapType = field.value("struct")
		}
		properties[field.name] = property{
			Shape: shapeOf(held, field.kind, all), ListType: field.value("list"), ListMapKeys: field.value("keys"), MapType: mapType,
			PatchStrategy: field.value("patch"), PatchMergeKey: field.value("key"), Default: sayingSomething(field.value("default")),
			// Where a comment says neither, an absent value tells.
			Required: field.has("required") || !field.has("optional") && !field.has("omitempty"),
		}
	}
	return properties
}

// resolve finds the package of a type by the name that a package uses for it.
func resolve(held *dataPackage, name string, all map[string]*dataPackage) (*dataPackage, string) {
	if at := strings.LastIndexByte(name, '.'); at >= 0 {
		return all[name[:at]], name[at+1:]
	}
	return held, name
}

func shapeOf(held *dataPackage, kind string, all map[string]*dataPackage) string {
	kind = strings.TrimPrefix(kind, "*")
	if rest, ok := strings.CutPrefix(kind, "[]"); ok {
		return "[]" + shapeOf(held, rest, all)
	}
	if rest, ok := strings.CutPrefix(kind, "map["); ok {
		_, rest, _ := strings.Cut(rest, "]")
		return "map " + shapeOf(held, rest, all)
	}
	base, _, _ := strings.Cut(kind, "(")
	if shape := map[string]string{
		"string": "string", "bytes": "string/byte", "bool": "boolean", "int": "integer/int32", "int32": "integer/int32", "int64": "integer/int64",
		"uint8": "integer/byte", "uint32": "integer/int64", "uint64": "integer/int64", "float64": "number/double",
	}[base]; shape != "" {
		return shape
	}
	home, name := resolve(held, kind, all)
	if entry := home.types[name]; entry != nil && entry.word == "wrapped" {
		return shapeOf(home, entry.rest[0], all)
	}
	return home.openAPI + "." + name
}
