package main

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"strings"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/controller/openapi/builder"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

const (
	histories = 260
	steps     = 7
)

// History is a schema and a sequence of writes to one object by several field managers.
type History struct {
	Schema *apiextensionsv1.JSONSchemaProps `json:"schema"`
	Steps  []Step                           `json:"steps"`
}

// Step is an apply, or an update if force is unset.
type Step struct {
	By     string         `json:"by"`
	Clock  int            `json:"clock"`
	Apply  bool           `json:"apply,omitempty"`
	Force  bool           `json:"force,omitempty"`
	Status bool           `json:"status,omitempty"`
	Said   map[string]any `json:"said"`
	// The resulting object with its managed fields, or the error.
	Object any    `json:"object,omitempty"`
	Error  string `json:"error,omitempty"`
}

// single is a kind with one version.
type single struct{}

func (single) Convert(in, out, context any) error { return fmt.Errorf("there is one version") }

func (single) ConvertToVersion(in runtime.Object, _ runtime.GroupVersioner) (runtime.Object, error) {
	return in, nil
}

func (single) ConvertFieldLabel(_ schema.GroupVersionKind, label, value string) (string, string, error) {
	return label, value, nil
}

func (single) Default(runtime.Object) {}

func (single) New(kind schema.GroupVersionKind) (runtime.Object, error) {
	made := &unstructured.Unstructured{}
	made.SetGroupVersionKind(kind)
	return made, nil
}

// manager follows the writes of one path, as the handler of custom resources sets it up.
func manager(props *apiextensionsv1.JSONSchemaProps, subresource, reset string) *managedfields.FieldManager {
	definition := &apiextensionsv1.CustomResourceDefinition{Spec: apiextensionsv1.CustomResourceDefinitionSpec{
		Group: kind.Group, Scope: apiextensionsv1.NamespaceScoped,
		Names: apiextensionsv1.CustomResourceDefinitionNames{Plural: "things", Kind: kind.Kind, ListKind: "ThingList"},
		Versions: []apiextensionsv1.CustomResourceDefinitionVersion{{
			Name: kind.Version, Schema: &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: props},
		}},
	}}
	document, err := builder.BuildOpenAPIV3(definition, kind.Version, builder.Options{})
	check(err)
	converter, err := managedfields.NewTypeConverter(document.Components.Schemas, false)
	check(err)
	filter := fieldpath.NewExcludeFilterSetMap(map[fieldpath.APIVersion]*fieldpath.Set{
		fieldpath.APIVersion(kind.GroupVersion().String()): fieldpath.NewSet(fieldpath.MakePathOrDie(reset)),
	})
	made, err := managedfields.NewDefaultCRDFieldManager(
		converter, single{}, single{}, single{}, kind, kind.GroupVersion(), subresource, filter)
	check(err)
	return made
}

func (g *generator) history() History {
	in := g.line()
	made := History{Schema: in.schema}
	server, err := newServer(in.schema)
	check(err)
	main, status := manager(in.schema, "", "status"), manager(in.schema, "status", "spec")
	var live runtime.Object = &unstructured.Unstructured{}
	live.GetObjectKind().SetGroupVersionKind(kind)
	var before map[string]any
	for clock := 1; clock <= steps; clock++ {
		step := Step{By: pick(g, "one", "two", "three"), Clock: clock, Apply: g.Intn(5) < 3, Force: g.one(2), Status: before != nil && g.one(6)}
		step.Said = g.root(in.schema, before, 0)
		step.Said["kind"] = kind.Kind
		delete(step.Said["metadata"].(map[string]any), "resourceVersion")
		if !g.one(4) {
			g.mend(server, step.Said)
		}
		if !step.Apply || !g.one(6) {
			if _, err := server.read(step.Said); err != nil {
				continue
			}
		}
		path := main
		if step.Status {
			path = status
		}
		said := &unstructured.Unstructured{Object: runtime.DeepCopyJSON(step.Said)}
		var changed runtime.Object
		var err error
		if step.Apply {
			changed, err = path.Apply(live.DeepCopyObject(), said, step.By, step.Force)
		} else {
			changed = path.UpdateNoErrors(live.DeepCopyObject(), said, step.By)
		}
		if err != nil {
			step.Error = err.Error()
			if strings.Contains(step.Error, "errors:") {
				// Their order is that of a Go map.
				step.Error = "several"
			}
			made.Steps = append(made.Steps, step)
			continue
		}
		settle(changed.(*unstructured.Unstructured), clock)
		text, err := json.Marshal(changed)
		check(err)
		step.Object = json.RawMessage(text)
		made.Steps = append(made.Steps, step)
		live, before = changed, step.Said
	}
	return made
}

// settle gives the object a UID, as the store does, and the latest managed fields entry a deterministic time.
func settle(object *unstructured.Unstructured, clock int) {
	object.SetUID("1")
	entries := object.GetManagedFields()
	for at := range entries {
		if entries[at].Time != nil && entries[at].Time.Year() > 2022 {
			entries[at].Time = &metav1.Time{Time: time.Date(2020, 1, 1, 0, 0, clock, 0, time.UTC)}
		}
	}
	object.SetManagedFields(entries)
}

func recordOwners(write func(any)) {
	for at := range int64(histories) {
		random := &generator{rand.New(rand.NewSource(seed + at))}
		write(random.history())
	}
}
