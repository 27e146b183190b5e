// Prints the feature gates that kube-apiserver registers: name, stage, default, lock, and the gates that each depends on.
//
//	cd tests/peers/kubernetes && go run ./gates > ../../../src/config/table/kube-apiserver-1.37-gates.txt
package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/util/feature"
	logs "k8s.io/component-base/logs/api/v1"
	metrics "k8s.io/component-base/metrics/features"
	_ "k8s.io/controller-manager/pkg/features/register"
	_ "k8s.io/kubernetes/pkg/features"
)

func main() {
	gates := feature.DefaultMutableFeatureGate
	if err := errors.Join(logs.AddFeatureGates(gates), metrics.AddFeatureGates(gates)); err != nil {
		panic(err)
	}
	fmt.Printf("# The feature gates of kube-apiserver %s, recorded by tests/peers/kubernetes/gates.\n", gates.EmulationVersion())
	fmt.Println("# Name, stage, default, lock, dependencies.")
	specs, dependencies := gates.GetAll(), gates.Dependencies()
	for _, name := range slices.Sorted(maps.Keys(specs)) {
		if name == "AllAlpha" || name == "AllBeta" {
			continue
		}
		spec := specs[name]
		stage, lock := string(spec.PreRelease), "open"
		if stage == "" {
			stage = "GA"
		}
		if spec.LockToDefault {
			lock = "locked"
		}
		words := []string{string(name), stage, fmt.Sprint(spec.Default), lock}
		for _, other := range dependencies[name] {
			words = append(words, string(other))
		}
		fmt.Println(strings.Join(words, " "))
	}
}
