package main

import (
	"math/rand"
	"sort"
	"strings"
)

// The values of all seeds, by parent field, so that one seed can borrow from another.
type parts map[string]map[string][]any

func (p parts) learn(name string, value any) {
	switch value := value.(type) {
	case map[string]any:
		if p[name] == nil {
			p[name] = map[string][]any{}
		}
		for _, key := range keys(value) {
			p[name][key] = append(p[name][key], value[key])
			p.learn(key, value[key])
		}
	case []any:
		for _, item := range value {
			p.learn(name+"[]", item)
		}
	}
}

func keys[V any](from map[string]V) []string {
	found := make([]string, 0, len(from))
	for key := range from {
		found = append(found, key)
	}
	sort.Strings(found)
	return found
}

func copied(value any) any {
	switch value := value.(type) {
	case map[string]any:
		made := make(map[string]any, len(value))
		for key, item := range value {
			made[key] = copied(item)
		}
		return made
	case []any:
		made := make([]any, len(value))
		for at, item := range value {
			made[at] = copied(item)
		}
		return made
	}
	return value
}

type generator struct {
	*rand.Rand
	known parts
}

// A position in an object, with the mutations that are possible there.
type place struct {
	value any
	set   func(any)
	drop  func()
}

func places(name string, value any, found *[]place, known parts, g *generator) {
	switch value := value.(type) {
	case map[string]any:
		for _, key := range keys(value) {
			if name == "" && (key == "apiVersion" || key == "kind") {
				continue
			}
			*found = append(*found, place{value[key], func(made any) { value[key] = made }, func() { delete(value, key) }})
			places(key, value[key], found, known, g)
		}
		// One place for a field that others have.
		if others := known[name]; len(others) > len(value) && name != "" {
			key := keys(others)[g.Intn(len(others))]
			if _, there := value[key]; !there {
				add := func() { value[key] = copied(others[key][g.Intn(len(others[key]))]) }
				*found = append(*found, place{nil, func(any) { add() }, add})
			}
		}
	case []any:
		for at := range value {
			*found = append(*found, place{value[at], func(made any) { value[at] = made }, func() { value[at] = copied(value[g.Intn(len(value))]) }})
			places(name+"[]", value[at], found, known, g)
		}
	}
}

var texts = []any{"", "", "A_b", "-x", "a.b", "a b", "a/b", "/a/../b", "..", "x/y/z", "1", "-5", "1.5", "300Mi", "Unknown",
	"é", strings.Repeat("a", 64), strings.Repeat("a", 254), "10.0.0.1", "::1", "150%", "TCP", "Always", "None"}
var numbers = []any{-1, 0, 1, 2, 100, 65536, 2000000, int64(1) << 31}

// Applies one invalidating mutation to an object.
func (g *generator) spoil(object map[string]any) {
	var all []place
	places("", object, &all, g.known, g)
	if len(all) == 0 {
		return
	}
	one := all[g.Intn(len(all))]
	if g.Intn(5) == 0 {
		one.drop()
		return
	}
	switch value := one.value.(type) {
	case string:
		one.set(texts[g.Intn(len(texts))])
	case bool:
		one.set(!value)
	case float64, int64, int:
		one.set(numbers[g.Intn(len(numbers))])
	case []any:
		if len(value) == 0 || g.Intn(3) == 0 {
			one.set([]any{})
		} else {
			one.set(append(copied(value).([]any), copied(value[g.Intn(len(value))])))
		}
	case map[string]any:
		if g.Intn(2) == 0 {
			one.set(map[string]any{})
		}
	default:
		one.set(nil)
	}
}
