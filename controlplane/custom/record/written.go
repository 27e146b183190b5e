package main

import (
	"context"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	"k8s.io/utils/ptr"
)

func withSpec(spec props) *props {
	return &props{Type: "object", Properties: map[string]props{"spec": spec}}
}

func listOf(item props) props {
	return props{Type: "array", Items: &apiextensionsv1.JSONSchemaPropsOrArray{Schema: &item}}
}

// validated is a schema with its errors, in a new CRD or as an update of the old schema.
func validated(schema, old *props) Definition {
	if old == nil {
		return Definition{Schema: schema, Errors: told(validation.ValidateCustomResourceDefinition(context.Background(), internal(schema)))}
	}
	return Definition{Schema: schema, Old: old, Errors: told(validation.ValidateCustomResourceDefinitionUpdate(context.Background(), internal(schema), internal(old)))}
}

// recordForms records rules with the functions that have both a global and a member form, for strings and lists of strings with
// and without a length limit. A rule that is too expensive is also recorded as stored already.
func recordForms(write func(any)) {
	for _, rule := range []string{
		"matches(url(self).getEscapedPath(), '^/v1$')", "url(self).getEscapedPath().matches('^/v1$')", "url(self).getEscapedPath() == '/v1'",
		"matches(self, '^/v1$')", "self.matches('^/v1$')", "matches(self, self)", "self.matches(self)", "matches('/v1', self)", "'/v1'.matches(self)",
		"size(url(self).getEscapedPath()) < 9", "url(self).getEscapedPath().size() < 9", "size(self) < 9", "self.size() < 9",
		"ip(url(self).getHostname()).family() == 4", "ip(self).family() == 4", "cidr(self).ip().family() == 4",
	} {
		for _, most := range []*int64{nil, ptr.To[int64](64), ptr.To[int64](4096)} {
			text := props{Type: "string", MaxLength: most, XValidations: apiextensionsv1.ValidationRules{{Rule: rule}}}
			for _, spec := range []props{text, listOf(text)} {
				created := validated(withSpec(spec), nil)
				write(created)
				if created.Errors != nil {
					write(validated(withSpec(spec), withSpec(spec)))
					changed := withSpec(spec)
					changed.Properties["other"] = props{Type: "string"}
					write(validated(changed, withSpec(spec)))
				}
			}
		}
	}
}

// patterns are valid in Go and not in other dialects, or the reverse, or match differently.
var patterns = []string{
	`^\${[a-z]+}$`, `^\p{L}{1,256}$`, `\p{L}{1000}`, `^[\w-.]+$`, `^a{,2}$`, `^\Q${\E`, `^[a&&b]$`, `\<a`, `^\d$`, `a\B`, `(?i)^\W$`,
	`a**`, `a{1001}`, `(?x)a`, `[\u0041]`, `\p{Alphabetic}`, `^(?!kube-)`, `[z-a]`, `(a`,
}

// recordPatterns records CRDs with each pattern: in a schema, in a junctor, and beside a default.
func recordPatterns(write func(any)) {
	for _, pattern := range patterns {
		write(validated(withSpec(props{Type: "string", Pattern: pattern}), nil))
		write(validated(withSpec(props{Type: "string", AnyOf: []props{{Pattern: pattern}}}), nil))
		write(validated(withSpec(props{Type: "string", Pattern: pattern, Default: &apiextensionsv1.JSON{Raw: []byte(`"${a}"`)}}), nil))
	}
}

// recordMatches records objects under each pattern, also an invalid one as a stored CRD may have it, and under the format
// hostname, which has Unicode classes.
func recordMatches(write func(any)) {
	items := []props{{Type: "string", Format: "hostname"}}
	for _, pattern := range patterns {
		items = append(items, props{Type: "string", Pattern: pattern})
	}
	for _, item := range items {
		input{schema: withSpec(props{Type: "object", Properties: map[string]props{"texts": listOf(item)}}), objects: []map[string]any{{
			"apiVersion": "example.com/v1", "kind": "Thing", "metadata": map[string]any{"name": "a", "namespace": "b"},
			"spec": map[string]any{"texts": []any{"${home}", "é世", "a-b.cd", "a{,2}", "&", "<a", "٣", "aé", "ſ"}},
		}}}.record(write)
	}
}
