package main

import (
	"bufio"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// Makes objects whose fields are missing as often as not, and otherwise small and sensible.
type generator struct {
	*rand.Rand
	// The values of named string types.
	words map[string][]string
}

// Reads the values of named strings from the schema of keelson-schema.
func enums(folder string) map[string][]string {
	words := map[string][]string{}
	files, err := filepath.Glob(filepath.Join(folder, "*.txt"))
	check(err)
	for _, name := range files {
		file, err := os.Open(name)
		check(err)
		lines := bufio.NewScanner(file)
		for lines.Scan() {
			if found := strings.Fields(lines.Text()); len(found) > 2 && found[0] == "enum" {
				words[found[1]] = append(words[found[1]], found[2:]...)
			}
		}
		check(file.Close())
	}
	return words
}

func pick[T any](g *generator, from ...T) T { return from[g.Intn(len(from))] }

// Texts that defaults or conversions look at, by the field they stand in.
var texts = map[string][]string{
	"Image":          {"nginx", "nginx:latest", "nginx:1.2", "r.example.com:5000/a/b", "Wrong", "a@sha256:" + strings.Repeat("0", 64)},
	"Reference":      {"r.example.com/a:latest", "r.example.com/a:1"},
	"Protocol":       {"TCP", "UDP"},
	"IP":             {"10.0.0.1", "10.0.0.2"},
	"PodIP":          {"10.0.0.1", "10.0.0.2"},
	"PodCIDR":        {"10.1.0.0/24", "10.2.0.0/24"},
	"AllocationMode": {"ExactCount", "All"},
}

// Annotations that conversions look at, each with its values.
var annotations = [][]string{
	{"a", "1"},
	{"deprecated.deployment.rollback.to", "3", "3", "x"},
	{"deprecated.daemonset.template.generation", "7", "7", "x"},
	{"flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares", ""},
	{"autoscaling.alpha.kubernetes.io/conditions", `[{"type":"AbleToScale","status":"True","lastTransitionTime":null}]`, "x"},
	{"autoscaling.alpha.kubernetes.io/metrics", `[{"type":"Pods","pods":{"metricName":"m","targetAverageValue":"2"}}]`, "[]"},
}

func (g *generator) fill(object runtime.Object) {
	value := reflect.ValueOf(object).Elem()
	for at := range value.NumField() {
		if value.Type().Field(at).Name != "TypeMeta" {
			g.value(value.Field(at), value.Type().Field(at).Name, 1)
		}
	}
}

func (g *generator) metadata(group bool) metav1.ObjectMeta {
	made := metav1.ObjectMeta{Name: pick(g, "a", "b")}
	if group {
		made.Namespace = "n"
	}
	if g.Intn(3) == 0 {
		made.Labels = map[string]string{"l": pick(g, "1", "2")}
	}
	if g.Intn(3) == 0 {
		one := pick(g, annotations...)
		made.Annotations = map[string]string{one[0]: pick(g, one[1:]...)}
	}
	return made
}

func (g *generator) value(value reflect.Value, name string, depth int) {
	switch value.Interface().(type) {
	case metav1.ObjectMeta:
		value.Set(reflect.ValueOf(g.metadata(depth == 1)))
		return
	case metav1.Time:
		value.Set(reflect.ValueOf(metav1.Unix(1600000000, 0)))
		return
	case metav1.MicroTime:
		value.Set(reflect.ValueOf(metav1.NewMicroTime(time.Unix(1600000000, 5000))))
		return
	case metav1.Duration:
		value.Set(reflect.ValueOf(metav1.Duration{Duration: 90 * time.Second}))
		return
	case resource.Quantity:
		value.Set(reflect.ValueOf(resource.MustParse(pick(g, "0", "1", "100m", "1Gi", "0.0001", "1500u", "2"))))
		return
	case intstr.IntOrString:
		value.Set(reflect.ValueOf(pick(g, intstr.FromInt32(0), intstr.FromInt32(80), intstr.FromString("25%"), intstr.FromString(""))))
		return
	case runtime.RawExtension:
		value.Set(reflect.ValueOf(runtime.RawExtension{Raw: []byte(`{"a":1}`)}))
		return
	case types.UID:
		value.SetString("u")
		return
	case *metav1.Time:
		if name == "TimeAdded" {
			value.Set(reflect.ValueOf(&metav1.Time{Time: time.Unix(1600000000, 0)}))
			return
		}
	}
	// Deep fields are rarely set, so that objects stay small.
	missing := g.Intn(10) < 4+depth/2
	switch value.Kind() {
	case reflect.Pointer:
		if !missing && depth < 12 {
			value.Set(reflect.New(value.Type().Elem()))
			g.value(value.Elem(), name, depth+1)
		}
	case reflect.Struct:
		if value.Type().Name() == "JSON" {
			value.FieldByName("Raw").SetBytes([]byte(pick(g, `{"a":1}`, `"x"`)))
			return
		}
		for at := range value.NumField() {
			if field := value.Type().Field(at); field.IsExported() && field.Name != "TypeMeta" && field.Name != "ListMeta" {
				g.value(value.Field(at), field.Name, depth+1)
			}
		}
	case reflect.Slice:
		if missing || depth >= 12 {
			return
		}
		if value.Type().Elem().Kind() == reflect.Uint8 {
			value.SetBytes([]byte("ab"))
			return
		}
		made := reflect.MakeSlice(value.Type(), pick(g, 0, 1, 1, 1, 2), 2)
		for at := range made.Len() {
			g.value(made.Index(at), name, depth+1)
		}
		value.Set(made)
	case reflect.Map:
		if missing {
			return
		}
		made := reflect.MakeMap(value.Type())
		for _, key := range []string{"cpu", "memory"}[:pick(g, 0, 1, 1, 2)] {
			entry := reflect.New(value.Type().Elem()).Elem()
			g.value(entry, name, depth+1)
			made.SetMapIndex(reflect.ValueOf(key).Convert(value.Type().Key()), entry)
		}
		value.Set(made)
	case reflect.String:
		if !missing {
			value.SetString(g.text(value.Type().Name(), name))
		}
	case reflect.Bool:
		value.SetBool(g.Intn(3) == 0)
	case reflect.Int, reflect.Int32, reflect.Int64:
		value.SetInt(pick(g, int64(0), 1, 5, 80))
	case reflect.Uint32, reflect.Uint64:
		value.SetUint(pick(g, uint64(0), 3))
	case reflect.Float64:
		value.SetFloat(1.5)
	}
}

func (g *generator) text(of, field string) string {
	if words, ok := g.words[of]; ok {
		return pick(g, words...)
	}
	if words, ok := texts[field]; ok {
		return pick(g, words...)
	}
	if field == "Kind" {
		return pick(g, "User", "Group", "ServiceAccount", "Other")
	}
	return pick(g, "a", "b")
}
