package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// These tests compare the data with sources that the generator does not use for it: compiled types,
// generated.proto, and the schema of server-side apply.

// dataField is one field of a type in one minor.
type dataField struct {
	name, number, kind string
	flags              []string
}

func (f dataField) has(flag string) bool { return slices.Contains(f.flags, flag) }

func (f dataField) value(flag string) string {
	for _, one := range f.flags {
		if value, ok := strings.CutPrefix(one, flag+"="); ok {
			return value
		}
	}
	return ""
}

// isIn tells whether a minor has a line, by its words since= and until=.
func isIn(words []string, minor string) bool {
	marks := dataField{flags: words}
	since, until := marks.value("since"), marks.value("until")
	return (since == "" || compareReleases(since, minor) <= 0) && (until == "" || compareReleases(until, minor) >= 0)
}

// dataType is one entry of a file in one minor.
type dataType struct {
	word, name string
	rest       []string
	fields     []dataField
}

// dataPackage is one file in one minor; openAPI is empty if the minor has no such package.
type dataPackage struct {
	path, short, openAPI string
	types                map[string]*dataType
}

// readData reads the checked in data as one minor has them.
func readData(t *testing.T, minor string) map[string]*dataPackage {
	t.Helper()
	names, err := filepath.Glob("../data/types/*.txt")
	if err != nil || len(names) == 0 {
		t.Fatalf("no data: %v", err)
	}
	packages := map[string]*dataPackage{}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		one := &dataPackage{types: map[string]*dataType{}}
		var last *dataType
		for _, line := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n") {
			if path, ok := strings.CutPrefix(line, "# "); ok {
				one.path = path
				continue
			}
			words := strings.Fields(line)
			if !isIn(words, minor) {
				if !strings.HasPrefix(line, "  ") {
					// The fields of a type that a minor lacks say nothing of minors.
					last = &dataType{}
				}
				continue
			}
			switch {
			case words[0] == "package":
				one.short, one.openAPI = words[1], words[2]
			case strings.HasPrefix(line, "  "):
				last.fields = append(last.fields, dataField{words[0], words[1], words[2], words[3:]})
			case words[0] == "special" || words[0] == "wrapped" || words[0] == "enum" || words[0] == "type":
				last = &dataType{word: words[0], name: words[1], rest: words[2:]}
				if one.types[last.name] != nil {
					t.Errorf("%s: %s stands twice in %s", name, last.name, minor)
				}
				one.types[last.name] = last
			default:
				t.Errorf("%s: %s", name, line)
			}
		}
		packages[one.path] = one
	}
	return packages
}

func TestTheDataAreWhatTheGeneratorWrites(t *testing.T) {
	again := t.TempDir()
	if err := generate(again); err != nil {
		t.Fatal(err)
	}
	read := func(root string) map[string]string {
		files := map[string]string{}
		for _, pattern := range []string{"*.txt", "types/*.txt"} {
			names, err := filepath.Glob(filepath.Join(root, pattern))
			if err != nil {
				t.Fatal(err)
			}
			for _, name := range names {
				text, err := os.ReadFile(name)
				if err != nil {
					t.Fatal(err)
				}
				relative, _ := filepath.Rel(root, name)
				files[relative] = string(text)
			}
		}
		return files
	}
	written, checkedIn := read(again), read("../data")
	for name, text := range written {
		if checkedIn[name] != text {
			t.Errorf("%s is not what the generator writes: go run .", name)
		}
	}
	if len(written) != len(checkedIn) {
		t.Errorf("%d files are written, %d are checked in", len(written), len(checkedIn))
	}
}

func TestEveryResourceHasItsType(t *testing.T) {
	for _, minor := range minors {
		packages := map[string]*dataPackage{}
		for _, one := range readData(t, minor) {
			packages[one.short] = one
		}
		seen := 0
		for _, words := range resourceLines(t, minor) {
			groupVersion, kind := words[0], words[2]
			if at := strings.LastIndexByte(kind, '.'); at >= 0 {
				groupVersion, kind = kind[:at], kind[at+1:]
			}
			if kindIn(packages, groupVersion, kind) == nil {
				t.Errorf("minor %s: no type of %s %s", minor, groupVersion, kind)
			}
			seen++
		}
		if seen < 200 {
			t.Errorf("minor %s has only %d resources", minor, seen)
		}
	}
}

// resourceLines reads the lines of kinds.txt that a minor has, by group-version and name.
func resourceLines(t *testing.T, minor string) map[string][]string {
	text, err := os.ReadFile("../data/kinds.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := map[string][]string{}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		words := strings.Fields(line)
		if !isIn(words, minor) {
			continue
		}
		key := words[0] + " " + words[1]
		if lines[key] != nil {
			t.Errorf("%s stands twice in %s", key, minor)
		}
		lines[key] = words
	}
	return lines
}

// kindIn finds the type of a kind by group and version.
func kindIn(packages map[string]*dataPackage, groupVersion, kind string) *dataType {
	group, version, _ := strings.Cut(groupVersion, "/")
	for _, one := range packages {
		if one.openAPI == "" || one.types[kind] == nil || !strings.HasSuffix(one.short, "."+version) {
			continue
		}
		// The first word of a group names its package, but for these.
		name := map[string]string{"rbac.authorization.k8s.io": "rbac", "flowcontrol.apiserver.k8s.io": "flowcontrol", "internal.apiserver.k8s.io": "apiserverinternal"}[group]
		if name == "" {
			name, _, _ = strings.Cut(group, ".")
		}
		if one.short == name+"."+version && slices.Contains(one.types[kind].rest, "kind") {
			return one.types[kind]
		}
	}
	return nil
}
