package main

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestLegacyDiscoverySaysTheSame compares the resources with unaggregated discovery, which has storage version
// hashes: a wrong `storage=` gives another hash.
func TestLegacyDiscoverySaysTheSame(t *testing.T) {
	text, err := os.ReadFile("../../../tests/fixtures/kubernetes/discovery.json")
	if err != nil {
		t.Fatal(err)
	}
	var exchanges []struct{ Answer struct{ Body string } }
	if err := json.Unmarshal(text, &exchanges); err != nil {
		t.Fatal(err)
	}
	lines := resourceLines(t, newest())
	compared, hashed := 0, 0
	for _, exchange := range exchanges {
		var list struct {
			Kind, GroupVersion string
			Resources          []struct {
				Name, SingularName, StorageVersionHash string
				Namespaced                             bool
				Verbs, ShortNames, Categories          []string
			}
		}
		// Other responses are of other kinds, or not JSON.
		if json.Unmarshal([]byte(exchange.Answer.Body), &list) != nil || list.Kind != "APIResourceList" {
			continue
		}
		groupVersion := list.GroupVersion
		if !strings.Contains(groupVersion, "/") {
			groupVersion = "core/" + groupVersion
		}
		var names []string
		for _, one := range list.Resources {
			names = append(names, one.Name)
			words, ok := lines[groupVersion+" "+one.Name]
			if !ok {
				t.Errorf("%s %s is not there", groupVersion, one.Name)
				continue
			}
			held := dataField{flags: words}
			got := []string{held.value("singular"), held.value("short"), held.value("categories"), held.value("verbs"), yes(held.has("namespaced")), held.value("served")}
			expected := []string{one.SingularName, strings.Join(one.ShortNames, ","), strings.Join(one.Categories, ","), strings.Join(one.Verbs, ","), yes(one.Namespaced), "default"}
			if !slices.Equal(got, expected) {
				t.Errorf("%s %s is %q, not %q", groupVersion, one.Name, expected, got)
			}
			compared++
			hash := ""
			if storage := held.value("storage"); storage != "" {
				if !strings.Contains(storage, "/") {
					storage = strings.Split(groupVersion, "/")[0] + "/" + storage
				}
				sum := sha256.Sum256([]byte(strings.TrimPrefix(storage, "core") + "/" + words[2]))
				hash = base64.StdEncoding.EncodeToString(sum[:8])
				hashed++
			}
			if hash != one.StorageVersionHash {
				t.Errorf("%s %s is kept as %s: another hash", groupVersion, one.Name, held.value("storage"))
			}
		}
		if !slices.IsSorted(names) {
			t.Errorf("%s has its resources in another order than by name", groupVersion)
		}
	}
	if compared < 130 || hashed < 60 {
		t.Errorf("only %d resources and %d hashes compared", compared, hashed)
	}
}
