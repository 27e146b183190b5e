package main

import (
	"encoding/json"
	"fmt"
	"math/rand"
	"reflect"
	"slices"
	"strings"
	"time"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utiljson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

// lastApplied is the annotation of kubectl's client-side apply.
const lastApplied = "kubectl.kubernetes.io/last-applied-configuration"

// history is an object that three managers and some more change in turns.
type history struct {
	scheme *runtime.Scheme
	kind   schema.GroupVersionKind
	random *rand.Rand
	// main and status are the field managers of the main resource and of its status subresource.
	main, status *managedfields.FieldManager
	live         runtime.Object
	text         string
	clock        int
	made         bool
	// crowd says that many managers write something each.
	crowd bool
}

type noDefaults struct{}

func (noDefaults) Default(runtime.Object) {}

func newHistory(
	scheme *runtime.Scheme, converter managedfields.TypeConverter, kind schema.GroupVersionKind, random *rand.Rand,
) *history {
	manager := func(subresource string, reset string) *managedfields.FieldManager {
		version := fieldpath.APIVersion(kind.GroupVersion().String())
		filter := fieldpath.NewExcludeFilterSetMap(map[fieldpath.APIVersion]*fieldpath.Set{
			version: fieldpath.NewSet(fieldpath.MakePathOrDie(reset)),
		})
		made, err := managedfields.NewDefaultFieldManager(
			converter, scheme, noDefaults{}, scheme, kind, kind.GroupVersion(), subresource, filter)
		check(err)
		return made
	}
	h := &history{scheme: scheme, kind: kind, random: random, main: manager("", "status"), status: manager("status", "spec")}
	h.live = h.empty()
	return h
}

func (h *history) empty() runtime.Object {
	object, err := h.scheme.New(h.kind)
	check(err)
	object.GetObjectKind().SetGroupVersionKind(h.kind)
	return object
}

// step makes a random change and describes it; nil if upstream's result is not deterministic.
func (h *history) step() line {
	h.clock++
	by := pick(h.random, "one", "two", "kubectl")
	if h.crowd || h.random.Intn(4) == 0 {
		by = fmt.Sprintf("m%d", h.random.Intn(14))
	}
	taken := line{"by": by, "clock": fmt.Sprint(h.clock)}
	manager := h.main
	if h.made && h.random.Intn(6) == 0 {
		taken["at"] = "status"
		manager = h.status
	}
	var changed runtime.Object
	var err error
	do := h.random.Intn(10)
	if h.crowd {
		do = 8
	}
	switch {
	case do < 4:
		patch := h.patch(&maker{random: h.random})
		force := h.random.Intn(2) == 0
		taken["do"], taken["patch"], taken["force"] = "apply", patch, force
		changed, err = manager.Apply(h.live, &unstructured.Unstructured{Object: plain(patch)}, by, force)
	case !h.made:
		patch := h.patch(&maker{random: h.random})
		taken["do"], taken["patch"] = "put", patch
		if changed, err = h.decode(must(json.Marshal(patch))); err == nil {
			changed = manager.UpdateNoErrors(h.live, changed, by)
		}
	default:
		var updated runtime.Object
		switch {
		case do < 8:
			taken["do"] = "strategic"
			updated, err = h.strategic(taken)
		case do < 9:
			taken["do"] = "merge"
			updated, err = h.merge(taken)
		default:
			taken["do"] = "json"
			updated, err = h.operations(taken)
		}
		if updated == nil && err == nil {
			return nil
		}
		if err == nil {
			changed = manager.UpdateNoErrors(h.live, updated, taken["by"].(string))
		}
	}
	if err != nil {
		taken["error"] = err.Error()
		if strings.Contains(err.Error(), "errors:") {
			// Their order is that of a Go map.
			taken["error"] = "several"
		}
		return taken
	}
	h.settle(changed)
	text := string(must(json.Marshal(changed)))
	if text != h.text {
		taken["object"] = json.RawMessage(text)
	}
	// As if it had been stored meanwhile: whatever JSON omits is lost.
	h.live, h.text, h.made = must(h.decode([]byte(text))), text, true
	return taken
}

// settle gives the object an id, and the latest manager a deterministic timestamp.
func (h *history) settle(object runtime.Object) {
	accessor := must(meta.Accessor(object))
	accessor.SetUID("1")
	entries := accessor.GetManagedFields()
	for at := range entries {
		if entries[at].Time != nil && entries[at].Time.Year() > 2022 {
			entries[at].Time = &metav1.Time{Time: time.Date(2020, 1, 1, 0, 0, h.clock, 0, time.UTC)}
		}
	}
	accessor.SetManagedFields(entries)
}

// patch is random JSON of the kind. Of its metadata only what people write is there.
func (h *history) patch(made *maker) map[string]any {
	t := reflect.TypeOf(h.empty()).Elem()
	fields := made.fields(t, 0, map[string]any{"metadata": h.metadata(made)})
	for _, name := range []string{"spec", "data", "status"} {
		field, ok := t.FieldByName(strings.ToUpper(name[:1]) + name[1:])
		if _, known := fields[name]; ok && !known && h.random.Intn(3) > 0 {
			fields[name] = made.value(field.Type, 1)
		}
	}
	fields["apiVersion"], fields["kind"] = h.kind.GroupVersion().String(), h.kind.Kind
	delete(fields, "$patch")
	delete(fields, "$retainKeys")
	return fields
}

func (h *history) metadata(made *maker) map[string]any {
	metadata := map[string]any{"name": "x"}
	if made.chance(40) {
		metadata["labels"] = made.value(reflect.TypeFor[map[string]string](), 1)
	}
	if made.chance(20) {
		metadata["annotations"] = made.value(reflect.TypeFor[map[string]string](), 1)
	}
	if made.chance(20) {
		metadata["finalizers"] = made.list(reflect.TypeFor[[]string](), "", 1)
	}
	return metadata
}

func (h *history) decode(text []byte) (runtime.Object, error) {
	object := h.empty()
	if err := json.Unmarshal(text, object); err != nil {
		return nil, err
	}
	object.GetObjectKind().SetGroupVersionKind(h.kind)
	return object, nil
}

func (h *history) strategic(taken line) (runtime.Object, error) {
	patch := h.patch(&maker{random: h.random, directives: true, nulls: true})
	if h.random.Intn(6) == 0 {
		// As kubectl's client-side apply does.
		said := h.patch(&maker{random: h.random})
		patch = plain(said)
		annotation := string(must(json.Marshal(said)))
		patch["metadata"].(map[string]any)["annotations"] = map[string]any{lastApplied: annotation}
		taken["by"] = "kubectl-client-side-apply"
	}
	taken["patch"] = patch
	var results []string
	var object runtime.Object
	var err error
	// Upstream goes through Go's maps in any order, and sometimes the order shows.
	for range 50 {
		object, err = h.merged(plain(patch))
		result := fmt.Sprint(err)
		if err == nil {
			result = string(must(json.Marshal(object)))
		}
		if results = append(results, result); results[0] != result {
			return nil, nil
		}
	}
	return object, err
}

func (h *history) merged(patch map[string]any) (result runtime.Object, err error) {
	defer func() {
		if recover() != nil {
			// Upstream compares what cannot be compared.
			result, err = nil, nil
		}
	}()
	original := must(runtime.DefaultUnstructuredConverter.ToUnstructured(h.live))
	merged, err := strategicpatch.StrategicMergeMapPatch(original, patch, h.empty())
	if err != nil {
		return nil, err
	}
	object := h.empty()
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(merged, object); err != nil {
		return nil, err
	}
	object.GetObjectKind().SetGroupVersionKind(h.kind)
	return object, nil
}

func (h *history) merge(taken line) (runtime.Object, error) {
	patch := h.patch(&maker{random: h.random, nulls: true})
	if h.crowd {
		patch = map[string]any{"metadata": map[string]any{"labels": map[string]any{taken["by"].(string): fmt.Sprint(h.clock)}}}
	}
	taken["patch"] = patch
	text, err := jsonpatch.MergePatch([]byte(h.text), must(json.Marshal(patch)))
	check(err)
	return h.decode(text)
}

// operations patches at places that are there, and some beside them.
func (h *history) operations(taken line) (runtime.Object, error) {
	var paths []string
	values := map[string]any{}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, inner := range value {
				name = strings.ReplaceAll(strings.ReplaceAll(name, "~", "~0"), "/", "~1")
				walk(path+"/"+name, inner)
			}
		case []any:
			for at, inner := range value {
				walk(fmt.Sprintf("%s/%d", path, at), inner)
			}
			if len(value) > 0 {
				paths = append(paths, path+"/-1", path+"/-")
				values[path+"/-1"], values[path+"/-"] = value[0], value[0]
			}
		}
		if path != "" && !strings.HasPrefix(path, "/metadata/managedFields") {
			paths = append(paths, path)
			values[path] = value
		}
	}
	var document map[string]any
	check(utiljson.Unmarshal([]byte(h.text), &document))
	walk("", document)
	slices.Sort(paths)
	patch := []any{}
	for range h.random.Intn(3) + 1 {
		path := pick(h.random, paths...)
		operation := line{"op": pick(h.random, "add", "remove", "replace", "move", "copy", "test"), "path": path}
		switch operation["op"] {
		case "add", "replace", "test":
			operation["value"] = values[path]
			if _, text := values[path].(string); text && h.random.Intn(3) > 0 {
				operation["value"] = pick(h.random, "a", "b")
			}
			if h.random.Intn(12) == 0 {
				operation["value"] = nil
			}
		case "move", "copy":
			// Mostly to where such a value can stand.
			operation["from"] = pick(h.random, paths...)
			if h.random.Intn(3) > 0 {
				operation["from"] = path
			}
		}
		patch = append(patch, operation)
	}
	written := must(json.Marshal(patch))
	taken["patch"] = json.RawMessage(written)
	decoded, err := jsonpatch.DecodePatch(written)
	check(err)
	text, err := decoded.Apply([]byte(h.text))
	if err != nil {
		return nil, fmt.Errorf("the patch does not apply")
	}
	if object, err := h.decode(text); err == nil {
		return object, nil
	}
	return nil, fmt.Errorf("the result is no object")
}

// plain is a copy whose numbers are those of a decoder.
func plain(value map[string]any) map[string]any {
	copied := map[string]any{}
	check(utiljson.Unmarshal(must(json.Marshal(value)), &copied))
	return copied
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
