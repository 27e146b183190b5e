package main

import (
	"bufio"
	"fmt"
	"os"
	"path"
	"reflect"
	"sort"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
)

// The types upstream validates are internal ones, and errors show their values as JSON: Go's names, all fields. Here is
// how each of their fields is called in the storage version.
type internals struct {
	lines map[string][]string
}

func (t internals) write(name string) {
	for _, strategy := range keys(strategies) {
		for kind := range legacyscheme.Scheme.AllKnownTypes() {
			if kind.Kind != strategy || kind.Version != storedVersion(kind.Group, strategy) || kind.Group == "events.k8s.io" {
				continue
			}
			stored, err := legacyscheme.Scheme.New(kind)
			check(err)
			internal, err := legacyscheme.Scheme.New(schemaKind{Group: kind.Group, Version: runtime.APIVersionInternal, Kind: kind.Kind})
			check(err)
			t.describe(reflect.TypeOf(internal).Elem(), reflect.TypeOf(stored).Elem())
		}
	}
	file, err := os.Create(name)
	check(err)
	out := bufio.NewWriter(file)
	fmt.Fprintln(out, "# Internal types of Kubernetes: the name in JSON, the path of the field in the stored version, the shape; `?` is")
	fmt.Fprintln(out, "# left out when empty. Written by controlplane/kinds/record/validate.")
	names := keys(t.lines)
	sort.Strings(names)
	for _, name := range names {
		fmt.Fprintf(out, "\n%s\n%s\n", name, strings.Join(t.lines[name], "\n"))
	}
	check(out.Flush())
	check(file.Close())
}

func storedVersion(group, kind string) string {
	if kind == "PodCertificateRequest" {
		return "v1beta1"
	}
	switch group {
	case "autoscaling":
		return "v2"
	case "apiextensions.k8s.io":
		return "v1beta1"
	}
	return "v1"
}

func nameOf(of reflect.Type) string {
	group := path.Base(of.PkgPath())
	if group == "v1" {
		group = "meta"
	}
	return group + "." + of.Name()
}

func (t internals) describe(internal, stored reflect.Type) {
	name := nameOf(internal)
	if _, known := t.lines[name]; known {
		return
	}
	t.lines[name] = nil
	var lines []string
	t.fields(internal, stored, "", &lines)
	t.lines[name] = lines
}

func (t internals) fields(internal, stored reflect.Type, prefix string, lines *[]string) {
	for at := range internal.NumField() {
		one := internal.Field(at)
		tag := strings.Split(one.Tag.Get("json"), ",")
		if one.Name == "TypeMeta" || tag[0] == "-" || !one.IsExported() {
			continue
		}
		other, found := stored.FieldByName(one.Name)
		named := strings.Split(other.Tag.Get("json"), ",")[0]
		if one.Anonymous && tag[0] == "" {
			inner, within := prefix, stored
			if found && other.Type.Kind() == reflect.Struct {
				within = other.Type
				if named != "" {
					inner += named + "."
				}
			}
			t.fields(one.Type, within, inner, lines)
			// Some are shown by themselves.
			t.describe(one.Type, within)
			continue
		}
		shown := one.Name
		if tag[0] != "" {
			shown = tag[0]
		}
		place := "-"
		otherType := one.Type
		if found {
			place, otherType = prefix+named, other.Type
		} else {
			fmt.Fprintln(os.Stderr, "only internal:", nameOf(internal), one.Name)
		}
		line := shown + " " + place + " " + t.shape(one.Type, otherType)
		if len(tag) > 1 && strings.HasPrefix(tag[1], "omit") {
			line += " ?"
		}
		*lines = append(*lines, line)
	}
}

func (t internals) shape(of, other reflect.Type) string {
	switch reflect.New(of).Elem().Interface().(type) {
	case resource.Quantity:
		return "quantity"
	case metav1.Time, metav1.MicroTime:
		return "time"
	case intstr.IntOrString:
		return "intstr"
	case runtime.RawExtension, metav1.FieldsV1, runtime.Object, []byte:
		return "json"
	}
	inner := func() reflect.Type {
		if other.Kind() == of.Kind() {
			return other.Elem()
		}
		return other
	}
	switch of.Kind() {
	case reflect.Pointer:
		return "*" + t.shape(of.Elem(), inner())
	case reflect.Slice:
		return "[]" + t.shape(of.Elem(), inner())
	case reflect.Map:
		return "{}" + t.shape(of.Elem(), inner())
	case reflect.String:
		return "string"
	case reflect.Bool:
		return "bool"
	case reflect.Struct:
		if other.Kind() == reflect.Pointer {
			other = other.Elem()
		}
		t.describe(of, other)
		return nameOf(of)
	case reflect.Interface:
		return "json"
	}
	return "number"
}
