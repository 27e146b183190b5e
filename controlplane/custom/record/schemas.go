package main

import (
	"encoding/json"
	"math/rand"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/utils/ptr"
)

type props = apiextensionsv1.JSONSchemaProps

// generator makes schemas, and objects that mostly fit them.
type generator struct{ *rand.Rand }

// one in so many.
func (g *generator) one(in int) bool { return g.Intn(in) == 0 }

func pick[T any](g *generator, from ...T) T { return from[g.Intn(len(from))] }

func raw(value any) apiextensionsv1.JSON {
	text, err := json.Marshal(value)
	check(err)
	return apiextensionsv1.JSON{Raw: text}
}

// line is a schema with objects, each of which changes little of the one before.
func (g *generator) line() input {
	status := g.object(1)
	status.Properties["replicas"] = props{Type: "integer"}
	status.Properties["selector"] = props{Type: "string"}
	spec := g.object(0)
	spec.Properties["replicas"] = props{Type: "integer", Format: "int32", Default: g.maybe(1)}
	root := props{Type: "object", Properties: map[string]props{"spec": spec, "status": status}}
	if g.one(3) {
		root.Required = []string{"spec"}
	}
	if g.one(4) {
		root.Properties["metadata"] = props{Type: "object", Properties: map[string]props{"name": {Type: "string", MaxLength: ptr.To[int64](6)}}}
	}
	g.rules(&root, true)
	return input{schema: &root, objects: make([]map[string]any, objects), random: g}
}

func (g *generator) maybe(value any) *apiextensionsv1.JSON {
	if !g.one(4) {
		return nil
	}
	return ptr.To(raw(value))
}

// names of fields, some of which CEL rules have to escape.
var names = []string{"a", "b", "name", "kind", "in", "d-e", "f.g", "x__y", "metadata"}

func (g *generator) object(depth int) props {
	made := props{Type: "object", Properties: map[string]props{}}
	for range 2 + g.Intn(4) {
		name := pick(g, names...)
		field := g.schema(depth + 1)
		made.Properties[name] = field
		if g.one(4) {
			made.Required = append(made.Required, name)
		}
	}
	if g.one(6) {
		made.XPreserveUnknownFields = ptr.To(true)
	}
	if g.one(8) {
		made.MaxProperties = ptr.To(int64(2 + g.Intn(3)))
	}
	if g.one(8) {
		made.MinProperties = ptr.To(int64(1 + g.Intn(3)))
	}
	if g.one(8) {
		made.XMapType = ptr.To(pick(g, "atomic", "granular"))
	}
	return made
}

// schema is that of any value.
func (g *generator) schema(depth int) props {
	var made props
	choice := g.Intn(15)
	if depth > 3 {
		choice %= 8
	}
	switch choice {
	case 0, 1, 2:
		made = g.text()
	case 3, 4:
		made = g.number("integer")
	case 5:
		made = g.number("number")
	case 6:
		made = props{Type: "boolean", Default: g.maybe(true)}
	case 7:
		made = props{XIntOrString: true}
		if g.one(3) {
			made.Pattern = "^[0-9]+%$"
			made.Maximum = ptr.To(50.0)
		}
	case 8, 9:
		made = g.object(depth)
	case 10:
		made = props{Type: "object", AdditionalProperties: &apiextensionsv1.JSONSchemaPropsOrBool{Allows: true, Schema: ptr.To(g.schema(depth + 1))}}
	case 11:
		made = props{Type: "object", XPreserveUnknownFields: ptr.To(true), XEmbeddedResource: true}
	case 12:
		made = pick(g, props{XPreserveUnknownFields: ptr.To(true)}, props{Type: "object", XPreserveUnknownFields: ptr.To(true)},
			props{Type: "object", AdditionalProperties: &apiextensionsv1.JSONSchemaPropsOrBool{Allows: true}}, props{Type: "object"})
	default:
		made = g.list(depth)
	}
	if made.Default == nil && made.XListType == nil && g.one(8) {
		switch made.Type {
		case "object":
			made.Default = ptr.To(raw(pick[any](g, map[string]any{}, map[string]any{"a": "a", "zz": 1}, map[string]any{
				"kind": "Pod", "apiVersion": "v1", "metadata": map[string]any{"name": "a", "more": 1}, "b": []any{map[string]any{"a": 1, "zz": 2}}})))
		case "array":
			made.Default = ptr.To(raw(pick[any](g, []any{}, []any{"a"}, []any{map[string]any{"a": 2, "zz": 3}})))
		}
	}
	made.Nullable = g.one(7)
	g.alternatives(&made)
	g.rules(&made, false)
	return made
}

func (g *generator) text() props {
	made := props{Type: "string", Default: g.maybe("deflt")}
	switch g.Intn(7) {
	case 0:
		made.MaxLength = ptr.To(int64(1 + g.Intn(4)))
	case 1:
		made.MinLength = ptr.To(int64(1 + g.Intn(4)))
	case 2:
		made.Pattern = pick(g, "^a", "[0-9]+", `^\w*$`, "^(a|bc)*$", `\d{2}$`)
	case 3:
		made.Enum = []apiextensionsv1.JSON{raw("a"), raw("b"), raw("deflt")}
	case 4:
		made.Format = pick(g, "date", "date-time", "duration", "byte", "uuid", "email", "other", "ipv4")
		made.Default = nil
	}
	return made
}

func (g *generator) number(kind string) props {
	made := props{Type: kind, Default: g.maybe(3)}
	if g.one(3) {
		made.Minimum = ptr.To(pick(g, 0.0, 2, -1.5, 1e6))
		made.ExclusiveMinimum = g.one(2)
	}
	if g.one(3) {
		made.Maximum = ptr.To(pick(g, 10.0, 3, 2.5, 1e21))
		made.ExclusiveMaximum = g.one(2)
	}
	if g.one(5) {
		made.MultipleOf = ptr.To(pick(g, 2.0, 3, 0.5, 0.1))
	}
	if g.one(3) {
		made.Format = pick(g, "int32", "int64", "float", "double", "other")
	}
	if g.one(6) {
		made.Enum = []apiextensionsv1.JSON{raw(1), raw(2.5), raw(3)}
	}
	return made
}

func (g *generator) list(depth int) props {
	made := props{Type: "array"}
	item := g.schema(depth + 1)
	switch g.Intn(4) {
	case 0:
		item = pick(g, g.text(), g.number("integer"))
		made.XListType = ptr.To("set")
	case 1, 2:
		item = g.object(depth + 1)
		item.Properties["key"] = props{Type: "string"}
		item.Properties["port"] = props{Type: "integer", Default: ptr.To(raw(80))}
		item.Required = append(item.Required, "key")
		made.XListType = ptr.To("map")
		made.XListMapKeys = pick(g, []string{"key"}, []string{"key", "port"})
		g.rules(&item, false)
	}
	made.Items = &apiextensionsv1.JSONSchemaPropsOrArray{Schema: &item}
	if g.one(5) {
		made.MaxItems = ptr.To(int64(1 + g.Intn(3)))
	}
	if g.one(5) {
		made.MinItems = ptr.To(int64(1 + g.Intn(3)))
	}
	return made
}

// alternatives adds logical junctors, which are no part of the structure.
func (g *generator) alternatives(to *props) {
	condition := func() props {
		switch to.Type {
		case "string":
			return pick(g, props{MinLength: ptr.To[int64](2)}, props{Pattern: "a"}, props{MaxLength: ptr.To[int64](3)}, props{Format: "date"})
		case "integer", "number":
			return pick(g, props{Minimum: ptr.To(2.0)}, props{Maximum: ptr.To(3.0)}, props{MultipleOf: ptr.To(2.0)})
		case "object":
			for name := range to.Properties {
				return pick(g, props{Required: []string{name}}, props{MinProperties: ptr.To[int64](2)})
			}
		}
		return props{Enum: []apiextensionsv1.JSON{raw("a"), raw(1)}}
	}
	if to.XIntOrString || !g.one(6) {
		return
	}
	several := []props{condition(), condition()}
	switch g.Intn(4) {
	case 0:
		to.AllOf = several
	case 1:
		to.AnyOf = several
	case 2:
		to.OneOf = several
	case 3:
		to.Not = &several[0]
	}
}
