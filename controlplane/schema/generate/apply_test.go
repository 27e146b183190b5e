package main

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sigs.k8s.io/structured-merge-diff/v6/schema"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
)

// applySchema reads the schema that client-go merges with.
func applySchema(t *testing.T) *schema.Schema {
	output, err := goCommand("list", "-m", "-f", "{{.Dir}}", "k8s.io/client-go")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(strings.TrimSpace(string(output)), "applyconfigurations/internal/internal.go")
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	text := ""
	ast.Inspect(file, func(node ast.Node) bool {
		if call, ok := node.(*ast.CallExpr); ok && len(call.Args) == 1 && text == "" {
			if literal, ok := call.Args[0].(*ast.BasicLit); ok && literal.Kind == token.STRING {
				text, _ = strconv.Unquote(literal.Value)
			}
		}
		return true
	})
	read, err := typed.NewParser(typed.YAMLObject(text))
	if err != nil {
		t.Fatal(err)
	}
	return &read.Schema
}

func TestListsAndMapsMergeAsInTheSchemaOfApply(t *testing.T) {
	known := applySchema(t)
	compared := 0
	for _, held := range readData(t, newest()) {
		for _, one := range held.types {
			named, ok := known.FindNamedType(held.openAPI + "." + one.name)
			if !ok || named.Map == nil || one.word != "type" {
				continue
			}
			for _, field := range flatten(held, one, readerOf(t)) {
				in, ok := named.Map.FindField(field.name)
				if !ok {
					t.Errorf("%s.%s.%s is not in the schema of apply", held.short, one.name, field.name)
					continue
				}
				compared++
				if got, expected := sayingSomething(field.value("default")), defaultIn(in); got != expected {
					t.Errorf("%s.%s.%s is %s by default, not %s", held.short, one.name, field.name, expected, got)
				}
				if got, expected := mergeOf(field), mergeIn(in.Type); got != expected {
					t.Errorf("%s.%s.%s merges as %q, not %q", held.short, one.name, field.name, expected, got)
				}
			}
		}
	}
	if compared < 2000 {
		t.Errorf("only %d fields compared", compared)
	}
}

func readerOf(t *testing.T) map[string]*dataPackage {
	byShort := map[string]*dataPackage{}
	for _, one := range readData(t, newest()) {
		byShort[one.short] = one
	}
	return byShort
}

// flatten returns the fields of a type with those of the embedded ones in their places.
func flatten(held *dataPackage, one *dataType, all map[string]*dataPackage) []dataField {
	var fields []dataField
	for _, field := range one.fields {
		if !field.has("inline") {
			fields = append(fields, field)
			continue
		}
		home, name := held, strings.TrimPrefix(field.kind, "*")
		if at := strings.LastIndexByte(name, '.'); at >= 0 {
			home, name = all[name[:at]], name[at+1:]
		}
		fields = append(fields, flatten(home, home.types[name], all)...)
	}
	return fields
}

// mergeOf is a field's merge strategy according to the data: without a marker, lists are atomic and maps granular.
func mergeOf(field dataField) string {
	switch kind := strings.TrimPrefix(field.kind, "*"); {
	case strings.HasPrefix(kind, "[]"):
		switch field.value("list") {
		case "map":
			return "map " + field.value("keys")
		case "set":
			return "set"
		}
		return "atomic"
	case strings.HasPrefix(kind, "map["):
		if field.value("map") == "atomic" || field.value("struct") == "atomic" {
			return "atomic"
		}
		return "separable"
	}
	if field.value("struct") == "atomic" || field.value("map") == "atomic" {
		return "atomic"
	}
	return ""
}

func mergeIn(in schema.TypeRef) string {
	switch {
	case in.Inlined.List != nil && in.Inlined.List.ElementRelationship == schema.Associative && len(in.Inlined.List.Keys) > 0:
		return "map " + strings.Join(in.Inlined.List.Keys, ",")
	case in.Inlined.List != nil && in.Inlined.List.ElementRelationship == schema.Associative:
		return "set"
	case in.Inlined.List != nil:
		return "atomic"
	case in.Inlined.Map != nil && in.Inlined.Map.ElementRelationship == schema.Atomic:
		return "atomic"
	case in.Inlined.Map != nil:
		return "separable"
	case in.ElementRelationship != nil && *in.ElementRelationship == schema.Atomic:
		return "atomic"
	}
	return ""
}

// defaultIn is the default of a field as JSON.
func defaultIn(in schema.StructField) string {
	value := in.Default
	if fields, ok := value.(map[any]any); ok {
		named := map[string]any{}
		for name, field := range fields {
			if _, ok := field.(map[any]any); ok {
				field = map[string]any{}
			}
			named[name.(string)] = field
		}
		value = named
	}
	text, err := json.Marshal(value)
	if err != nil {
		return err.Error()
	}
	return sayingSomething(string(text))
}

// sayingSomething leaves out the defaults that are empty: the schema of apply has one for every value that is no pointer.
func sayingSomething(text string) string {
	if slices.Contains([]string{"null", "{}", `""`, "0", "false"}, text) {
		return ""
	}
	return text
}
