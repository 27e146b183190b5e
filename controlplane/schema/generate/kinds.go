package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"keelson/schema/generate/source"
)

// record is one line of a recording: its key and its attributes.
type record struct{ key, text string }

// readRecorded reads recorded/MINOR/NAME; the key of a line is its first `words` words.
func readRecorded(minor, name string, words int) ([]record, error) {
	path := filepath.Join("recorded", minor, name)
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w: record.sh writes it", err)
	}
	var records []record
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		records = append(records, record{strings.Join(strings.SplitN(line, " ", words+1)[:words], " "), line})
	}
	return records, nil
}

// kinds writes kinds.txt: the recordings of all minors with the lifecycles of the kinds, and the removed kinds.
func kinds(trees []tree) (string, error) {
	var all [][]record
	for _, one := range trees {
		records, err := readRecorded(one.minor, "kinds.txt", 2)
		if err != nil {
			return "", err
		}
		all = append(all, records)
	}
	for i, records := range all {
		removed := removedKinds(trees, trees[i].minor, records)
		for at, line := range records {
			words := strings.Fields(line.text)
			records[at].text += lifecycleOf(trees, words[0], words[2], words[1]).words()
		}
		all[i] = append(records, removed...)
	}
	return mergeRecords(trees, all), nil
}

// groups writes groups.txt: which group-versions there are, and where discovery puts them.
func groups(trees []tree) (string, error) {
	var all [][]record
	for _, one := range trees {
		records, err := readRecorded(one.minor, "groups.txt", 1)
		if err != nil {
			return "", err
		}
		all = append(all, records)
	}
	return mergeRecords(trees, all), nil
}

// mergeRecords writes the lines of all minors, each once for every run of minors that have it.
func mergeRecords(trees []tree, all [][]record) string {
	var keys []string
	for _, records := range all {
		for _, line := range records {
			keys = append(keys, line.key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int { return slices.Compare(strings.Split(a, " "), strings.Split(b, " ")) })
	var text strings.Builder
	for _, key := range slices.Compact(keys) {
		var lines []string
		found := make([]string, len(all))
		for i, records := range all {
			if at := slices.IndexFunc(records, func(line record) bool { return line.key == key }); at >= 0 {
				found[i] = records[at].text
				if !slices.Contains(lines, found[i]) {
					lines = append(lines, found[i])
				}
			}
		}
		for _, line := range lines {
			present := make([]bool, len(all))
			for i := range all {
				present[i] = found[i] == line
			}
			writeRuns(&text, line, trees, present)
		}
	}
	return text.String()
}

// lifecycle of a kind, in words of a line.
type lifecycle source.Lifecycle

func (l *lifecycle) words() string {
	if l == nil {
		return ""
	}
	var text strings.Builder
	for _, part := range []struct{ name, value string }{
		{"introduced", l.Introduced}, {"deprecated", l.Deprecated}, {"removed", l.Removed}, {"replacement", l.Replacement},
	} {
		if part.value != "" {
			fmt.Fprintf(&text, " %s=%s", part.name, part.value)
		}
	}
	return text.String()
}

// lifecycleOf finds the lifecycle of a kind in the newest minor that declares one. Subresources have none of their own.
func lifecycleOf(trees []tree, groupVersion, kind, resource string) *lifecycle {
	if strings.ContainsAny(kind, ".") || strings.Contains(resource, "/") {
		return nil
	}
	for _, one := range slices.Backward(trees) {
		for _, described := range one.packages {
			if described.source.HasGroup && described.source.GroupVersion() == groupVersion && described.source.Lifecycles[kind] != nil {
				return (*lifecycle)(described.source.Lifecycles[kind])
			}
		}
	}
	return nil
}

// removedKinds writes the resources of kinds that a minor no longer serves, modelled on their replacements: same
// storage, same subresources. Alpha versions are dropped.
func removedKinds(trees []tree, minor string, recorded []record) []record {
	known := map[string]bool{}
	for _, line := range recorded {
		known[line.key] = true
	}
	var lines []record
	newest := trees[len(trees)-1].packages
	for _, short := range slices.Sorted(maps.Keys(newest)) {
		old := newest[short].source
		if !old.HasGroup || strings.Contains(old.Version(), "alpha") {
			continue
		}
		for kind, life := range old.Lifecycles {
			if life.Removed == "" || compareReleases(life.Removed, minor) > 0 || strings.HasSuffix(kind, "List") {
				continue
			}
			inGroup, inKind := replacementOf(trees, old, kind, recorded)
			for _, line := range recorded {
				words := strings.Fields(line.text)
				base, _, _ := strings.Cut(words[1], "/")
				key := old.GroupVersion() + " " + words[1]
				if words[0] != inGroup || known[key] || !hasKind(recorded, inGroup, base, inKind) {
					continue
				}
				text := removedLine(old.GroupVersion(), kind, inGroup, inKind, words)
				lines = append(lines, record{key, text + lifecycleOf(trees, old.GroupVersion(), kind, words[1]).words()})
			}
		}
	}
	return lines
}

// replacementOf follows the replacements of a kind to one that was recorded. Where none is declared it is the kind of
// the same name in the version of the group that is served by default.
func replacementOf(trees []tree, old *source.Package, kind string, recorded []record) (groupVersion, inKind string) {
	groupVersion, inKind = old.GroupVersion(), kind
	for life := lifecycleOf(trees, groupVersion, inKind, ""); life != nil && life.Replacement != ""; life = lifecycleOf(trees, groupVersion, inKind, "") {
		at := strings.LastIndexByte(life.Replacement, '.')
		groupVersion, inKind = life.Replacement[:at], life.Replacement[at+1:]
	}
	if groupVersion == old.GroupVersion() {
		for _, line := range recorded {
			words := strings.Fields(line.text)
			if strings.HasPrefix(words[0], old.Group+"/") && words[2] == kind && slices.Contains(words, "served=default") {
				return words[0], kind
			}
		}
	}
	return groupVersion, inKind
}

// hasKind tells whether a resource of a group-version has objects of a kind.
func hasKind(records []record, groupVersion, name, kind string) bool {
	return slices.ContainsFunc(records, func(line record) bool {
		words := strings.Fields(line.text)
		return line.key == groupVersion+" "+name && words[2] == kind
	})
}

// removedLine is a line of the replacement with the old group-version, kind and the place of storage in full.
func removedLine(groupVersion, kind, inGroup, inKind string, words []string) string {
	words = slices.Clone(words)
	words[0] = groupVersion
	if words[2] == inKind {
		words[2] = kind
	}
	group, _, _ := strings.Cut(groupVersion, "/")
	replacing, _, _ := strings.Cut(inGroup, "/")
	for i, word := range words {
		if strings.HasPrefix(word, "served=") {
			words[i] = "served=removed"
		}
		if version, ok := strings.CutPrefix(word, "storage="); ok && group != replacing && !strings.Contains(version, "/") {
			words[i] = "storage=" + replacing + "/" + version
		}
	}
	return strings.Join(words, " ")
}

// compareReleases compares 1.9 and 1.16 as releases.
func compareReleases(a, b string) int {
	minor := func(release string) string { return release[strings.IndexByte(release, '.')+1:] }
	return cmp.Or(cmp.Compare(len(minor(a)), len(minor(b))), cmp.Compare(minor(a), minor(b)))
}
