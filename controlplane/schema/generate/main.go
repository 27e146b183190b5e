// Writes the schema table of Kubernetes: ../data, from the Go modules that
// declare the types and the recordings of real servers. README.md tells how to run it and how to add
// a minor.
//
// The output depends on the pinned modules alone. No build runs this program.
package main

import (
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// minors that are served, oldest first; each has its go.mod in minors/.
var minors = []string{"1.35", "1.36", "1.37"}

func main() {
	log.SetFlags(0)
	output := flag.String("output", "../data", "folder of the data")
	flag.Parse()
	if err := generate(*output); err != nil {
		log.Fatal(err)
	}
}

func generate(output string) error {
	var trees []tree
	sources := "# What the data are made from: the modules of each minor, and the kube-apiserver that was recorded.\n"
	for _, minor := range minors {
		directories, versions, err := modules(minor)
		if err != nil {
			return err
		}
		one, err := readTree(minor, directories)
		if err != nil {
			return fmt.Errorf("minor %s: %w", minor, err)
		}
		trees = append(trees, one)
		for _, module := range slices.Sorted(maps.Keys(versions)) {
			sources += fmt.Sprintf("%s %s %s\n", minor, module, versions[module])
		}
		release, err := os.ReadFile(filepath.Join("recorded", minor, "release"))
		if err != nil {
			return err
		}
		sources += fmt.Sprintf("%s kube-apiserver %s\n", minor, strings.TrimSpace(string(release)))
	}
	if err := keepRemoved(trees); err != nil {
		return err
	}
	files := map[string]string{"sources": sources}
	for name, text := range merge(trees) {
		files["types/"+name] = text
	}
	var err error
	if files["kinds"], err = kinds(trees); err != nil {
		return err
	}
	if files["groups"], err = groups(trees); err != nil {
		return err
	}
	return write(output, files)
}

// write replaces the data by these files, named without their `.txt`.
func write(output string, files map[string]string) error {
	folder := filepath.Join(output, "types")
	if err := os.RemoveAll(folder); err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(output, name+".txt"), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}
