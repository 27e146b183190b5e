// Record prints what Kubernetes' own packages make of generated objects of every kind and version: each with its
// defaults in all versions of the kind. The tests of keelson-kinds replay it.
//
//	cd controlplane/kinds/record && go run . ../../schema/data/types ../tests/recorded/objects.jsonl.gz
//
// Objects come from a fixed seed, so that a new version of the packages shows up as a difference of answers alone.
package main

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"sort"
	"strings"

	definitions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	services "k8s.io/kube-aggregator/pkg/apis/apiregistration/install"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	_ "k8s.io/kubernetes/pkg/apis/admissionregistration/install"
	_ "k8s.io/kubernetes/pkg/apis/apiserverinternal/install"
	_ "k8s.io/kubernetes/pkg/apis/apps/install"
	_ "k8s.io/kubernetes/pkg/apis/autoscaling/install"
	_ "k8s.io/kubernetes/pkg/apis/batch/install"
	_ "k8s.io/kubernetes/pkg/apis/certificates/install"
	_ "k8s.io/kubernetes/pkg/apis/coordination/install"
	_ "k8s.io/kubernetes/pkg/apis/core/install"
	_ "k8s.io/kubernetes/pkg/apis/discovery/install"
	_ "k8s.io/kubernetes/pkg/apis/events/install"
	_ "k8s.io/kubernetes/pkg/apis/extensions/install"
	_ "k8s.io/kubernetes/pkg/apis/flowcontrol/install"
	_ "k8s.io/kubernetes/pkg/apis/networking/install"
	_ "k8s.io/kubernetes/pkg/apis/node/install"
	_ "k8s.io/kubernetes/pkg/apis/policy/install"
	_ "k8s.io/kubernetes/pkg/apis/rbac/install"
	_ "k8s.io/kubernetes/pkg/apis/resource/install"
	_ "k8s.io/kubernetes/pkg/apis/scheduling/install"
	_ "k8s.io/kubernetes/pkg/apis/storage/install"
	_ "k8s.io/kubernetes/pkg/apis/storagemigration/install"
)

// Objects of each kind and version.
const each = 16

// A line of the recording: the JSON of an object, and by version that of the answer, or why there is none.
type line struct {
	In  string            `json:"in"`
	Out map[string]string `json:"out"`
}

func main() {
	scheme := legacyscheme.Scheme
	definitions.Install(scheme)
	services.Install(scheme)
	words := enums(os.Args[1])
	file, err := os.Create(os.Args[2])
	check(err)
	packed, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	check(err)
	encoder := json.NewEncoder(packed)
	encoder.SetEscapeHTML(false)
	count := 0
	for _, kind := range kinds(scheme) {
		// Each kind has its own seed: a new kind changes no other.
		seed := int64(0)
		for _, letter := range kind.String() {
			seed = seed*31 + int64(letter)
		}
		random := &generator{rand.New(rand.NewSource(seed)), words}
		for range each {
			check(encoder.Encode(record(scheme, kind, random)))
			count++
		}
	}
	check(packed.Close())
	check(file.Close())
	fmt.Println(count, "objects")
}

// The kinds that are objects: they have metadata and are no lists.
func kinds(scheme *runtime.Scheme) []schema.GroupVersionKind {
	var found []schema.GroupVersionKind
	for kind, of := range scheme.AllKnownTypes() {
		_, hasMetadata := of.FieldByName("ObjectMeta")
		if hasMetadata && kind.Version != runtime.APIVersionInternal {
			found = append(found, kind)
		}
	}
	sort.Slice(found, func(i, j int) bool { return found[i].String() < found[j].String() })
	return found
}

func record(scheme *runtime.Scheme, kind schema.GroupVersionKind, random *generator) line {
	made, err := scheme.New(kind)
	check(err)
	random.fill(made)
	made.GetObjectKind().SetGroupVersionKind(kind)
	body, err := json.Marshal(made)
	check(err)
	l := line{In: string(body), Out: map[string]string{}}
	for _, target := range versions(scheme, kind) {
		l.Out[target.GroupVersion().String()] = converted(scheme, kind, target, body)
	}
	return l
}

// All versions of a kind, in all groups that hold the same objects.
func versions(scheme *runtime.Scheme, kind schema.GroupVersionKind) []schema.GroupVersionKind {
	groups := []string{kind.Group}
	for _, same := range [][]string{{"", "events.k8s.io"}, {"apps", "extensions"}, {"networking.k8s.io", "extensions"}} {
		for at, group := range same {
			if group == kind.Group {
				groups = append(groups, same[1-at])
			}
		}
	}
	var found []schema.GroupVersionKind
	for _, group := range groups {
		for _, version := range scheme.VersionsForGroupKind(schema.GroupKind{Group: group, Kind: kind.Kind}) {
			if version.Version != runtime.APIVersionInternal {
				found = append(found, version.WithKind(kind.Kind))
			}
		}
	}
	return found
}

// The body, defaulted and converted to another version.
func converted(scheme *runtime.Scheme, from, to schema.GroupVersionKind, body []byte) string {
	object, err := scheme.New(from)
	check(err)
	check(json.Unmarshal(body, object))
	scheme.Default(object)
	internal, err := scheme.ConvertToVersion(object, runtime.InternalGroupVersioner)
	if err != nil {
		return err.Error()
	}
	answer, err := scheme.ConvertToVersion(internal, to.GroupVersion())
	if err != nil {
		return err.Error()
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	check(encoder.Encode(answer))
	return strings.TrimSpace(out.String())
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
