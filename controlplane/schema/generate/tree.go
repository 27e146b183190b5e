package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"keelson/schema/generate/source"
)

// sourceModules hold the types of every kind that the API server serves.
var sourceModules = []string{"k8s.io/api", "k8s.io/apimachinery", "k8s.io/apiextensions-apiserver", "k8s.io/kube-aggregator", "k8s.io/metrics"}

// extra are types that no kind and no message refers to: the response of /version.
var extra = map[string][]string{"k8s.io/apimachinery/pkg/version": {"Info"}}

// removed are packages of group-versions that nobody serves any more and that newer releases of their module no longer
// hold, with the minor of the last one that does: objects and manifests of them are still read.
var removed = map[string]string{
	"k8s.io/api/autoscaling/v2beta1": "1.35",
	"k8s.io/api/autoscaling/v2beta2": "1.35",
}

// tree holds the packages of one minor by their short name.
type tree struct {
	minor    string
	packages map[string]*described
}

type described struct {
	source  *source.Package
	entries []*source.Entry
	// module is the version it was taken from, when the minor's own has it no more.
	module string
}

// modules finds the folders and versions of the modules of one minor.
func modules(minor string) (directories, versions map[string]string, err error) {
	directories, versions = map[string]string{}, map[string]string{}
	for _, path := range sourceModules {
		output, err := goCommand("list", "-modfile=minors/"+minor+".mod", "-m", "-json", path)
		if err != nil {
			return nil, nil, err
		}
		var module struct{ Dir, Version string }
		if err := json.Unmarshal(output, &module); err != nil {
			return nil, nil, err
		}
		if module.Dir == "" {
			return nil, nil, fmt.Errorf("%s of minor %s is not here: go mod download -modfile=minors/%s.mod", path, minor, minor)
		}
		directories[path], versions[path] = module.Dir, module.Version
	}
	return directories, versions, nil
}

func goCommand(arguments ...string) ([]byte, error) {
	command := exec.Command("go", arguments...)
	var complaint bytes.Buffer
	command.Stderr = &complaint
	output, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", strings.Join(arguments, " "), err, complaint.String())
	}
	return output, nil
}

// packagesOf lists the packages of a minor that hold kinds or what they are made of.
func packagesOf(directories map[string]string) ([]string, error) {
	paths := []string{"k8s.io/apimachinery/pkg/runtime", "k8s.io/apimachinery/pkg/api/resource", "k8s.io/apimachinery/pkg/util/intstr", "k8s.io/apimachinery/pkg/version",
		"k8s.io/apimachinery/pkg/apis/meta/v1", "k8s.io/apimachinery/pkg/apis/meta/v1beta1"}
	for module, below := range map[string]string{"k8s.io/api": "", "k8s.io/apiextensions-apiserver": "pkg/apis", "k8s.io/kube-aggregator": "pkg/apis", "k8s.io/metrics": "pkg/apis"} {
		root := directories[module]
		err := filepath.WalkDir(filepath.Join(root, below), func(path string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			// A versioned API package has its kinds in types.go and is named for its version.
			if entry.Name() == "types.go" && strings.HasPrefix(filepath.Base(filepath.Dir(path)), "v") {
				relative, err := filepath.Rel(root, filepath.Dir(path))
				if err != nil {
					return err
				}
				paths = append(paths, module+"/"+filepath.ToSlash(relative))
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	slices.Sort(paths)
	return paths, nil
}

// readTree reads all packages of a minor.
func readTree(minor string, directories map[string]string) (tree, error) {
	loader := &source.Loader{Directories: directories}
	paths, err := packagesOf(directories)
	if err != nil {
		return tree{}, err
	}
	also := map[string][]string{}
	for path, names := range extra {
		also[path] = slices.Clone(names)
	}
	// A package may need a type of another that is neither kind nor message:
	// describe until nothing new is asked for.
	for {
		one := tree{minor: minor, packages: map[string]*described{}}
		asked := false
		have := map[[2]string]bool{}
		var needed [][2]string
		for _, path := range paths {
			read, err := loader.Package(path)
			if err != nil {
				return tree{}, err
			}
			entries, uses, err := read.Describe(also[path])
			if err != nil {
				return tree{}, err
			}
			for _, entry := range entries {
				have[[2]string{path, entry.Name}] = true
			}
			needed = append(needed, uses...)
			if len(entries) > 0 {
				one.packages[read.Short] = &described{source: read, entries: entries}
			}
		}
		for _, use := range needed {
			if have[use] {
				continue
			}
			if !slices.Contains(paths, use[0]) {
				paths = append(paths, use[0])
			}
			if !slices.Contains(also[use[0]], use[1]) {
				also[use[0]] = append(also[use[0]], use[1])
			}
			asked = true
		}
		if !asked {
			return one, nil
		}
	}
}

func moduleOf(path string) string {
	return sourceModules[slices.IndexFunc(sourceModules, func(module string) bool { return strings.HasPrefix(path, module+"/") })]
}

// keepRemoved puts the packages that are removed into the newest tree, from the minor that has them last, whether that
// one is served or not.
func keepRemoved(trees []tree) error {
	for path, minor := range removed {
		directories, versions, err := modules(minor)
		if err != nil {
			return err
		}
		loader := &source.Loader{Directories: directories}
		read, err := loader.Package(path)
		if err != nil {
			return err
		}
		entries, _, err := read.Describe(nil)
		if err != nil {
			return err
		}
		module := moduleOf(path)
		trees[len(trees)-1].packages[read.Short] = &described{source: read, entries: entries, module: module + "@" + versions[module]}
	}
	return nil
}
