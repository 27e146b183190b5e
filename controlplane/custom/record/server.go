package main

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sort"
	"strings"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	structuralschema "k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/defaulting"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/objectmeta"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema/pruning"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/validation"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// tries is how often validation is repeated to detect a random order of errors. Go begins to walk a small map at one of eight
// places.
const tries = 50

var kind = schema.GroupVersionKind{Group: "example.com", Version: "v1", Kind: "Thing"}

// strategy is what the registry of custom resources does with an object.
type strategy interface {
	Validate(ctx context.Context, object runtime.Object) field.ErrorList
	ValidateUpdate(ctx context.Context, object, old runtime.Object) field.ErrorList
}

// server is the part of an API server that a schema decides.
type server struct {
	structural   *structuralschema.Structural
	main, status strategy
}

func newServer(props *apiextensionsv1.JSONSchemaProps) (*server, error) {
	internal := &apiextensions.JSONSchemaProps{}
	if err := apiextensionsv1.Convert_v1_JSONSchemaProps_To_apiextensions_JSONSchemaProps(props, internal, nil); err != nil {
		return nil, err
	}
	structural, err := structuralschema.NewStructural(internal)
	if err != nil {
		return nil, err
	}
	// A server also serves a stored CRD whose pattern is invalid.
	isOfPattern := func(err error) bool { return strings.Contains(err.Error(), "must be a valid regular expression") }
	if errs := structuralschema.ValidateStructural(nil, structural).Filter(isOfPattern); len(errs) > 0 {
		return nil, errs.ToAggregate()
	}
	structural = structural.DeepCopy()
	if err := defaulting.PruneDefaults(structural); err != nil {
		return nil, err
	}
	validator, _, err := validation.NewSchemaValidator(internal)
	if err != nil {
		return nil, err
	}
	var ofStatus validation.SchemaValidator
	if status, ok := internal.Properties["status"]; ok {
		if ofStatus, _, err = validation.NewSchemaValidator(&status); err != nil {
			return nil, err
		}
	}
	selector := ".status.selector"
	scale := &apiextensions.CustomResourceSubresourceScale{
		SpecReplicasPath: ".spec.replicas", StatusReplicasPath: ".status.replicas", LabelSelectorPath: &selector,
	}
	main := customresource.NewStrategy(
		nil, true, kind, validator, ofStatus, structural, &apiextensions.CustomResourceSubresourceStatus{}, scale, nil)
	return &server{structural, main, customresource.NewStatusStrategy(main)}, nil
}

// read coerces an object as the custom resource handler does, in the same order.
func (s *server) read(object map[string]any) ([]string, error) {
	metadata, found, unknown, err := objectmeta.GetObjectMetaWithOptions(
		object, objectmeta.ObjectMetaOptions{ReturnUnknownFieldPaths: true})
	if err != nil {
		return nil, err
	}
	options := structuralschema.UnknownFieldPathOptions{TrackUnknownFieldPaths: true}
	unknown = append(unknown, pruning.PruneWithOptions(object, s.structural, true, options)...)
	defaulting.PruneNonNullableNullsWithoutDefaults(object, s.structural)
	coerce := objectmeta.CoerceOptions{ReturnUnknownFieldPaths: true}
	wrong, paths := objectmeta.CoerceWithOptions(nil, object, s.structural, false, coerce)
	if wrong != nil {
		return nil, wrong
	}
	if found {
		if err := objectmeta.SetObjectMeta(object, metadata); err != nil {
			return nil, err
		}
	}
	defaulting.Default(object, s.structural)
	return append(unknown, paths...), nil
}

// take records an object as a create and as an update. It returns the stored object.
func (s *server) take(line *Line, object, old map[string]any) map[string]any {
	kept := runtime.DeepCopyJSON(object)
	unknown, err := s.read(kept)
	if err != nil {
		refused := []string{err.Error()}
		for range tries {
			if _, err := s.read(runtime.DeepCopyJSON(object)); !slices.Contains(refused, err.Error()) {
				refused = append(refused, err.Error())
			}
		}
		sort.Strings(refused)
		line.Cases = append(line.Cases, Case{Object: object, Refused: refused})
		return nil
	}
	made := Case{Object: object, Unknown: unknown}
	if !reflect.DeepEqual(object, kept) {
		made.Kept = kept
	}
	made.judge(func() field.ErrorList { return s.main.Validate(context.Background(), wrap(kept)) })
	line.Cases = append(line.Cases, made)
	if old != nil {
		next := Case{Object: kept, Old: old}
		next.judge(func() field.ErrorList { return s.main.ValidateUpdate(context.Background(), wrap(kept), wrap(old)) })
		status := Case{Object: kept, Old: old, Status: true}
		status.judge(func() field.ErrorList { return s.status.ValidateUpdate(context.Background(), wrap(kept), wrap(old)) })
		line.Cases = append(line.Cases, next, status)
	}
	return kept
}

func wrap(object map[string]any) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: object}
}

func (c *Case) judge(find func() field.ErrorList) {
	texts := func() []string {
		var texts []string
		for _, err := range find() {
			texts = append(texts, fmt.Sprintf("%s|%s", string(err.Type), err))
		}
		return texts
	}
	c.Errors = texts()
	all := slices.Sorted(slices.Values(c.Errors))
	for try := 1; try < tries && len(c.Errors) > 0 && !c.Chance; try++ {
		again := texts()
		c.Sorted = c.Sorted || !slices.Equal(c.Errors, again)
		c.Chance = !slices.Equal(all, slices.Sorted(slices.Values(again)))
	}
	if c.Sorted {
		c.Errors = all
	}
	if c.Chance {
		c.Errors = nil
	}
}
