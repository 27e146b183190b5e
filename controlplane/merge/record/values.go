package main

import (
	"fmt"
	"math/rand"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// maker makes random JSON that fits a type: few fields, and few values for each, so that patches meet.
type maker struct {
	random *rand.Rand
	// directives allows those of strategic merge patches.
	directives bool
	// nulls allows values that remove.
	nulls bool
}

func (m *maker) chance(percent int) bool { return m.random.Intn(100) < percent }

func (m *maker) value(t reflect.Type, depth int) any {
	switch reflect.Zero(t).Interface().(type) {
	case metav1.Time:
		return pick(m.random, "2020-01-01T00:00:00Z", "2020-01-02T00:00:00Z")
	case metav1.MicroTime:
		return "2020-01-01T00:00:00.000001Z"
	case metav1.Duration:
		return "1h0m0s"
	case resource.Quantity:
		return pick[any](m.random, "1", "500m", "1Gi", 2, "0.5")
	case intstr.IntOrString:
		return pick[any](m.random, 1, "25%")
	case runtime.RawExtension:
		return map[string]any{"a": m.random.Intn(2)}
	case metav1.FieldsV1:
		return map[string]any{}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return m.value(t.Elem(), depth)
	case reflect.Struct:
		return m.fields(t, depth+1, nil)
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return pick(m.random, "YQ==", "YjxiPg==")
		}
		return m.list(t, "", depth)
	case reflect.Map:
		entries := map[string]any{}
		for range m.random.Intn(3) {
			entries[pick(m.random, "a", "b", "c")] = m.value(t.Elem(), depth)
		}
		return entries
	case reflect.String:
		return pick(m.random, "a", "b", "<c>")
	case reflect.Bool:
		return m.random.Intn(2) == 0
	case reflect.Float32, reflect.Float64:
		return 0.5
	}
	return m.random.Intn(3)
}

// jsonFields are the fields that JSON shows at the level of the struct.
func jsonFields(t reflect.Type) []reflect.StructField {
	var found []reflect.StructField
	for at := range t.NumField() {
		field := t.Field(at)
		switch name := nameOf(field); {
		case name == "-":
		case name == "" && field.Anonymous:
			found = append(found, jsonFields(field.Type)...)
		case name != "":
			found = append(found, field)
		}
	}
	return found
}

func nameOf(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

// fields gives a struct some of its fields; those of `given` stay.
func (m *maker) fields(t reflect.Type, depth int, given map[string]any) map[string]any {
	made := map[string]any{}
	for name, value := range given {
		made[name] = value
	}
	visible := jsonFields(t)
	// About two fields, however many there are.
	percent := min(70, 170/max(len(visible), 1)+3)
	if depth > 6 {
		percent = 0
	}
	for _, field := range visible {
		name := nameOf(field)
		if _, known := made[name]; known || !m.chance(percent) {
			continue
		}
		if m.nulls && m.chance(12) {
			made[name] = nil
			continue
		}
		if field.Type.Kind() != reflect.Slice || field.Type.Elem().Kind() == reflect.Uint8 {
			made[name] = m.value(field.Type, depth)
			continue
		}
		key := field.Tag.Get("patchMergeKey")
		items := m.list(field.Type, key, depth)
		made[name] = items
		merges := strings.Contains(field.Tag.Get("patchStrategy"), "merge")
		if m.directives && merges {
			m.direct(made, name, key, items)
		}
	}
	if m.directives && m.chance(3) {
		made["$patch"] = pick(m.random, "replace", "delete")
	}
	if m.directives && m.chance(3) {
		names := []any{"name"}
		for name := range made {
			if !strings.HasPrefix(name, "$") {
				names = append(names, name)
			}
		}
		slices.SortFunc(names, func(one, other any) int { return strings.Compare(one.(string), other.(string)) })
		made["$retainKeys"] = names
	}
	return made
}

func (m *maker) list(t reflect.Type, key string, depth int) []any {
	items := []any{}
	names := m.random.Perm(4)
	for at := range m.random.Intn(3) + m.random.Intn(2) {
		element := t.Elem()
		if element.Kind() == reflect.Pointer {
			element = element.Elem()
		}
		if key == "" {
			value := m.value(element, depth)
			if element.Kind() == reflect.String {
				value = string(rune('a' + names[at]))
			}
			items = append(items, value)
			continue
		}
		var id any = string(rune('a' + names[at]))
		for _, field := range jsonFields(element) {
			if nameOf(field) == key && field.Type.Kind() != reflect.String {
				id = names[at] + 1
			}
		}
		items = append(items, m.fields(element, depth+1, map[string]any{key: id}))
	}
	return items
}

// direct adds strategic merge patch directives to a list that merges.
func (m *maker) direct(fields map[string]any, name, key string, items []any) {
	if key == "" {
		if m.chance(40) {
			fields["$deleteFromPrimitiveList/"+name] = []any{pick(m.random, "a", "b", "c")}
		}
		if m.chance(30) {
			fields["$setElementOrder/"+name] = slices.Clone(items)
		}
		return
	}
	order := []any{}
	for _, item := range items {
		item := item.(map[string]any)
		order = append(order, map[string]any{key: item[key]})
		if m.chance(10) {
			item["$patch"] = "delete"
		}
	}
	if m.chance(5) && len(items) > 0 {
		fields[name] = append(items, map[string]any{"$patch": "replace"})
		return
	}
	if m.chance(35) && len(items) > 0 {
		for _, more := range []any{"d", "a"} {
			if _, text := items[0].(map[string]any)[key].(string); text && m.chance(50) {
				other := map[string]any{key: more}
				if !slices.ContainsFunc(order, func(known any) bool { return fmt.Sprint(known) == fmt.Sprint(other) }) {
					order = append(order, other)
				}
			}
		}
		fields["$setElementOrder/"+name] = order
	}
}
