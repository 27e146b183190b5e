package main

import (
	"context"
	"encoding/json"
	"math/rand"
	"regexp"
	"slices"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensionsv1beta1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1beta1"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"
)

const definitions = 1000

// Definition is a schema shared by all versions of a CRD, with its validation errors.
type Definition struct {
	Schema *props `json:"schema"`
	// The schema before, if there was one.
	Old *props `json:"old,omitempty"`
	// Sorted, since upstream walks schemas in random order.
	Errors []string `json:"errors,omitempty"`
}

// selfType is the name of the type of a value, which has a random number, and of its parts.
var selfType = regexp.MustCompile(`selfType\d+(\.[\w@-]+)*`)

var scheme = runtime.NewScheme()

func init() { install.Install(scheme) }

// internal is a CRD with this schema, as validation takes it.
func internal(schema *props) *apiextensions.CustomResourceDefinition {
	made := &apiextensions.CustomResourceDefinition{}
	check(scheme.Convert(definition(schema), made, nil))
	return made
}

func recordDefinitions(write func(any)) {
	// The CRD that wraps each schema, in its storage version.
	kept := &apiextensionsv1beta1.CustomResourceDefinition{}
	check(scheme.Convert(internal(&props{Type: "object"}), kept, nil))
	kept.APIVersion, kept.Kind = "apiextensions.k8s.io/v1beta1", "CustomResourceDefinition"
	write(kept)
	var before *props
	for at := range int64(definitions) {
		random := &generator{rand.New(rand.NewSource(seed + at))}
		schema := random.line().schema
		// Rules on metadata are rejected before they are compiled.
		metadata, ok := schema.Properties["metadata"]
		delete(schema.Properties, "metadata")
		random.strain(schema, at%5 != 0)
		if ok {
			schema.Properties["metadata"] = metadata
		}
		found, ok := survive(func() field.ErrorList {
			return validation.ValidateCustomResourceDefinition(context.Background(), internal(schema))
		})
		if !ok {
			continue
		}
		write(Definition{Schema: schema, Errors: found})
		if at%5 == 0 {
			before = schema
			continue
		}
		if at%5 == 1 {
			// The same with one more rule, or as it was.
			text, err := json.Marshal(before)
			check(err)
			next := &props{}
			check(json.Unmarshal(text, next))
			if random.one(2) {
				next.XValidations = append(next.XValidations, apiextensionsv1.ValidationRule{Rule: random.dear(next)})
			}
			found, ok := survive(func() field.ErrorList {
				return validation.ValidateCustomResourceDefinitionUpdate(context.Background(), internal(next), internal(before))
			})
			if ok {
				write(Definition{Schema: next, Old: before, Errors: found})
			}
		}
	}
}

// survive runs a validation. Upstream's panics if a fieldPath leads below a map whose values have no schema. Among rules of equal
// cost it reports a random few: then there is nothing to compare with.
func survive(run func() field.ErrorList) (found []string, ok bool) {
	defer func() { ok = recover() == nil && ok }()
	found = told(run())
	for range 8 {
		if !slices.Equal(found, told(run())) {
			return nil, false
		}
	}
	return found, true
}

func told(errors field.ErrorList) []string {
	var texts []string
	for _, err := range errors {
		texts = append(texts, string(err.Type)+"|"+selfType.ReplaceAllString(err.Error(), "T"))
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

func definition(schema *props) *apiextensionsv1.CustomResourceDefinition {
	made := &apiextensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: "things.example.com", ResourceVersion: "1"},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{
			Group: "example.com", Scope: apiextensionsv1.NamespaceScoped,
			Names: apiextensionsv1.CustomResourceDefinitionNames{Plural: "things", Singular: "thing", Kind: "Thing", ListKind: "ThingList"},
			Versions: []apiextensionsv1.CustomResourceDefinitionVersion{{
				Name: "v1", Served: true, Storage: true, Schema: &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: schema},
			}},
		},
		Status: apiextensionsv1.CustomResourceDefinitionStatus{StoredVersions: []string{"v1"}},
	}
	apiextensionsv1.SetDefaults_CustomResourceDefinition(made)
	apiextensionsv1.SetDefaults_CustomResourceDefinitionSpec(&made.Spec)
	return made
}

// strain adds rules that may cost too much or cannot be used. Without defaults, nothing else is wrong with a schema.
func (g *generator) strain(to *props, bare bool) {
	if bare {
		to.Default = nil
	}
	for _, name := range sorted(to.Properties) {
		field := to.Properties[name]
		g.strain(&field, bare)
		to.Properties[name] = field
	}
	if to.Items != nil {
		g.strain(to.Items.Schema, bare)
		// A default makes up for keys that are not required.
		if bare && len(to.XListMapKeys) > 0 {
			to.Items.Schema.Required = to.XListMapKeys
		}
	}
	if to.AdditionalProperties != nil && to.AdditionalProperties.Schema != nil {
		g.strain(to.AdditionalProperties.Schema, true)
	}
	if !g.one(4) || to.Type == "" && !to.XIntOrString {
		return
	}
	rule := apiextensionsv1.ValidationRule{Rule: g.dear(to)}
	switch g.Intn(12) {
	case 0:
		rule.OptionalOldSelf = ptr.To(g.one(2))
	case 1:
		rule.MessageExpression = pick(g, "self", "1", "'a' + self", "string(self) + 'b'", "nothing", "'a'.replace('a', 'b')")
	case 2:
		rule.FieldPath = pick(g, ".a", ".b", "a", ".a.b", "['d-e']", ".metadata", ".x[", "['a'", ".spec", ".status.replicas", "[0]", ".a..b", "['a]")
	}
	to.XValidations = append(to.XValidations, rule)
}

// dear is a rule that costs much for large values.
func (g *generator) dear(of *props) string {
	if g.one(4) {
		return pick(g, "oldSelf == self", "self == oldSelf || true", "self.nothing", "self + 1", "1 + 1", "'a'", "nothing", "self ==", "has(self.a)", "self.a == 1",
			"oldSelf.hasValue()", "self.matches('[')", "type(self) == int", "'a'.matches('(')", "isURL(self)", "self.isSorted()", "true", "dyn(self) == 1")
	}
	switch of.Type {
	case "string":
		return pick(g, "self.contains('abc')", "self.matches('^(a|b)+c$')", "self.split(',').all(x, x.size() < 3)", "self.lowerAscii() == self", "self + self != self",
			"self.split(',').all(x, self.split(',').exists(y, y == x))", "self.replace('a', 'bb').size() < 5", "self == 'a' || self == 'b'", "url(self).getHost() != ''", "self in ['a', 'b', self + 'c']", "self.find('a+') == 'a'")
	case "array":
		return pick(g, "self.all(x, self.exists(y, x == y))", "self.all(x, x == x)", "self.exists_one(x, self.filter(y, y == x).size() == 1)", "self.map(x, x).size() > 1",
			"self.all(x, self.all(y, self.all(z, x == y || y == z)))", "self.all(x, string(x).contains('a'))", "(self + self).size() > 3", "self.all(x, x in self)", "self[0] == self[1]", "self.all(i, x, i > 2 || x == x)")
	case "object":
		if of.AdditionalProperties != nil {
			return pick(g, "self.all(k, k.contains('a'))", "self.all(k, self.exists(l, k == l))", "self.all(k, self[k] == self[k])", "self.all(k, v, v == v)", "self.map(k, self[k]).size() < 3", "self.all(k, k.matches('a'))")
		}
		return pick(g, "self == self", "has(self.metadata)", "self.metadata.name.contains('a')", "self.spec == self.spec", "has(self.spec.a)", "self.status.selector.matches('a+b')", "self.a == self.b", "self.key.contains('a')", "self.port < 3",
			"has(self.a) && self.a.all(x, x == x)", "self.spec.replicas < 5", "self.metadata.generateName.size() < 4", "self.kind.matches('a')")
	}
	return pick(g, "self == self", "string(self).contains('a')", "[self, self].all(x, x == self)", "self > 1", "self in [self]")
}
