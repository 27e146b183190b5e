// Record prints how Kubernetes' own registries validate invalid objects: errors in their order, and warnings. The tests of
// keelson-kinds replay it.
//
//	cd controlplane/kinds/record/validate && go run . seeds ../../tests/recorded/validation ../../data
//
// Each file of seeds becomes a recording, so that new seeds leave the others as they are. Objects come from a fixed seed, so that
// a new version of the packages shows up as a difference of results alone.
package main

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"sort"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/apiserver/pkg/registry/rest"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/capabilities"
	"sigs.k8s.io/yaml"
)

type schemaKind = schema.GroupVersionKind

// Cases of each seed for a creation and for an update.
const creations, updates = 90, 45

// Cases of each seed for each of its subresources.
const writes = 30

// A line of the recording. An error is its reason, its field and its text.
type line struct {
	// The group of the request, if the object is stored under another.
	Group string `json:"group,omitempty"`
	// The subresource that is written, if it is not the object itself.
	Part     string          `json:"part,omitempty"`
	Old      json.RawMessage `json:"old,omitempty"`
	New      json.RawMessage `json:"new"`
	Errors   [][3]string     `json:"errors,omitempty"`
	Warnings []string        `json:"warnings,omitempty"`
}

func main() {
	capabilities.Setup(true, 0)
	internals{map[string][]string{}}.write(filepath.Join(os.Args[3], "internal.txt"))
	zones(filepath.Join(os.Args[3], "zones.txt"))
	files, err := filepath.Glob(filepath.Join(os.Args[1], "*.yaml"))
	check(err)
	for _, name := range files {
		group := strings.TrimSuffix(filepath.Base(name), ".yaml")
		record(name, filepath.Join(os.Args[2], group+".jsonl.gz"))
	}
}

func read(name string) (seeds []map[string]any) {
	text, err := os.ReadFile(name)
	check(err)
	for _, document := range strings.Split(string(text), "\n---\n") {
		seed := map[string]any{}
		check(yaml.Unmarshal([]byte(document), &seed))
		seeds = append(seeds, seed)
	}
	return seeds
}

func record(from, to string) {
	seeds := read(from)
	known := parts{}
	for _, seed := range seeds {
		known.learn("", seed)
	}
	file, err := os.Create(to)
	check(err)
	packed, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	check(err)
	encoder := json.NewEncoder(packed)
	encoder.SetEscapeHTML(false)
	counts := map[string]int{}
	seen := map[string]bool{}
	for at, seed := range seeds {
		g := &generator{rand.New(rand.NewSource(int64(at))), known}
		clean := judge(nil, seed, nil)
		if clean == nil || len(clean.Errors) > 0 {
			_, _, why := decoded(seed)
			fmt.Fprintln(os.Stderr, "a seed has faults:", seed["kind"], seed["metadata"], why)
			if clean != nil {
				fmt.Fprintln(os.Stderr, clean.Errors)
			}
			continue
		}
		keep := func(found *line) {
			if found == nil {
				return
			}
			written, err := json.Marshal(found)
			check(err)
			if seen[string(written)] {
				return
			}
			seen[string(written)] = true
			check(encoder.Encode(found))
			counts[fmt.Sprint(seed["kind"])]++
			counts["all"]++
			if len(found.Errors) > 0 {
				counts["refused"]++
			}
		}
		for number := range 1 + creations + updates {
			made := copied(seed).(map[string]any)
			if number > 0 {
				for range 1 + g.Intn(3) {
					g.spoil(made)
				}
			}
			var old map[string]any
			if number > creations {
				old = seed
			}
			keep(judge(old, made, nil))
		}
		for _, part := range subresources[fmt.Sprint(seed["kind"])] {
			for range writes {
				made := copied(seed).(map[string]any)
				if made[part.field] == nil {
					made[part.field] = map[string]any{}
				}
				only := map[string]any{part.field: made[part.field]}
				for range 1 + g.Intn(3) {
					g.spoil(only)
				}
				made[part.field] = only[part.field]
				keep(judge(seed, made, &part))
			}
		}
	}
	check(packed.Close())
	check(file.Close())
	fmt.Println(filepath.Base(to))
	for _, name := range keys(counts) {
		fmt.Println(" ", name, counts[name])
	}
}

// Validates an object after defaulting and preparation; nil if it does not decode or the order of the errors is random.
func judge(old, made map[string]any, part *subresource) *line {
	first := judgeOnce(old, made, part)
	for range 4 {
		if !reflect.DeepEqual(first, judgeOnce(old, made, part)) {
			return nil
		}
	}
	return first
}

func judgeOnce(old, made map[string]any, part *subresource) (found *line) {
	defer func() {
		if why := recover(); why != nil {
			fmt.Fprintln(os.Stderr, "panic of upstream:", why)
			found = nil
		}
	}()
	object, kind := internal(made)
	if object == nil {
		return nil
	}
	strategy := strategies[kind.Kind]
	namespace := ""
	if strategy.NamespaceScoped() {
		namespace = "default"
	}
	ctx := request.WithNamespace(context.Background(), namespace)
	resource, _ := meta.UnsafeGuessKindToResource(kind)
	var updates rest.RESTUpdateStrategy = strategy
	subresource := ""
	if part != nil {
		updates, subresource = part.strategy, part.name
	}
	ctx = request.WithRequestInfo(ctx, &request.RequestInfo{
		IsResourceRequest: true, APIGroup: kind.Group, APIVersion: kind.Version, Resource: resource.Resource,
		Subresource: subresource, Namespace: namespace,
	})
	accessor, err := meta.Accessor(object)
	check(err)
	accessor.SetNamespace(namespace)
	accessor.SetUID(types.UID("00000000-0000-4000-8000-000000000000"))
	accessor.SetCreationTimestamp(metav1.Unix(1577836800, 0))
	var errs field.ErrorList
	found = &line{Part: subresource}
	if kind.Group == "events.k8s.io" {
		found.Group = kind.Group
	}
	if old == nil {
		strategy.PrepareForCreate(ctx, object)
		found.New, object = kept(object, kind)
		errs = rest.ValidateCreate(ctx, object, strategy)
		if len(errs) == 0 {
			found.Warnings = strategy.WarningsOnCreate(ctx, object)
		}
	} else {
		held, _ := internal(old)
		accessor, err := meta.Accessor(held)
		check(err)
		accessor.SetNamespace(namespace)
		accessor.SetUID(types.UID("00000000-0000-4000-8000-000000000000"))
		accessor.SetCreationTimestamp(metav1.Unix(1577836800, 0))
		if part == nil {
			strategy.PrepareForCreate(ctx, held)
		}
		accessor.SetResourceVersion("1")
		if fresh, _ := meta.Accessor(object); fresh.GetResourceVersion() == "" {
			fresh.SetResourceVersion("1")
		}
		updates.PrepareForUpdate(ctx, object, held)
		found.Old, held = kept(held, kind)
		found.New, object = kept(object, kind)
		errs = rest.ValidateUpdate(ctx, object, held, updates)
		if len(errs) == 0 {
			found.Warnings = updates.WarningsOnUpdate(ctx, object, held)
		}
	}
	for _, one := range errs {
		found.Errors = append(found.Errors, [3]string{string(one.Type), one.Field, one.ErrorBody()})
	}
	return found
}

// An object in the internal version, with defaults; nothing if it cannot be read.
func internal(from map[string]any) (apiruntime.Object, schemaKind) {
	object, kind, err := decoded(from)
	if err != nil {
		return nil, schemaKind{}
	}
	return object, *kind
}

func decoded(from map[string]any) (apiruntime.Object, *schemaKind, error) {
	text, err := json.Marshal(from)
	check(err)
	return legacyscheme.Codecs.UniversalDecoder().Decode(text, nil, nil)
}

// An object as stored, and decoded again: empty lists are lost on the way, and defaults may be added.
func kept(object apiruntime.Object, kind schemaKind) (json.RawMessage, apiruntime.Object) {
	again, _, err := legacyscheme.Codecs.UniversalDecoder().Decode(written(object, kind), nil, nil)
	check(err)
	return written(again, kind), again
}

// An object in the storage version.
func written(object apiruntime.Object, kind schemaKind) json.RawMessage {
	var text bytes.Buffer
	if kind.Kind == "Event" {
		kind.Group = ""
	}
	kind.Version = storedVersion(kind.Group, kind.Kind)
	encoder := legacyscheme.Codecs.LegacyCodec(kind.GroupVersion())
	check(encoder.Encode(object, &text))
	return bytes.TrimSpace(text.Bytes())
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// The names of all time zones, as Go knows them.
func zones(name string) {
	table, err := zip.OpenReader(filepath.Join(runtime.GOROOT(), "lib/time/zoneinfo.zip"))
	check(err)
	var names []string
	for _, zone := range table.File {
		if !strings.HasSuffix(zone.Name, "/") {
			names = append(names, zone.Name)
		}
	}
	sort.Strings(names)
	check(os.WriteFile(name, []byte(strings.Join(names, "\n")+"\n"), 0o644))
}
