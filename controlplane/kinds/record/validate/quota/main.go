// Quota prints the results of Kubernetes' own quota evaluators for generated objects: usage, matching scopes and violated
// constraints. The tests of keelson-kinds replay it.
//
//	cd controlplane/kinds/record/validate && go run ./quota ../../tests/recorded/quota.jsonl.gz
//
// Objects come from a fixed seed, so that a new version of the packages shows up as a difference of answers alone.
package main

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"math/rand"
	"os"
	"sort"
	"time"

	core "k8s.io/api/core/v1"
	devices "k8s.io/api/resource/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	quota "k8s.io/apiserver/pkg/quota/v1"
	"k8s.io/apiserver/pkg/quota/v1/generic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/kubernetes/pkg/quota/v1/install"
)

// A line of the recording. The first one holds the context shared by the others.
type line struct {
	Resource string            `json:"resource,omitempty"`
	Object   runtime.Object    `json:"object,omitempty"`
	Usage    core.ResourceList `json:"usage,omitempty"`
	// Scopes are the numbers of those that the object is in.
	Scopes []int  `json:"scopes,omitempty"`
	Lacks  string `json:"lacks,omitempty"`
	// Names are those of the first line that the resource's evaluator counts.
	Names []core.ResourceName `json:"names,omitempty"`

	AllScopes []core.ScopedResourceSelectorRequirement `json:"allScopes,omitempty"`
	AllNames  []core.ResourceName                      `json:"allNames,omitempty"`
	Classes   []devices.DeviceClass                    `json:"classes,omitempty"`
	Pods      []core.Pod                               `json:"pods,omitempty"`
	Claims    []devices.ResourceClaim                  `json:"claims,omitempty"`
}

var scopes = []core.ScopedResourceSelectorRequirement{
	{ScopeName: "Terminating", Operator: "Exists"},
	{ScopeName: "NotTerminating", Operator: "Exists"},
	{ScopeName: "BestEffort", Operator: "Exists"},
	{ScopeName: "NotBestEffort", Operator: "Exists"},
	{ScopeName: "PriorityClass", Operator: "Exists"},
	{ScopeName: "PriorityClass", Operator: "DoesNotExist"},
	{ScopeName: "PriorityClass", Operator: "In", Values: []string{"high", "low"}},
	{ScopeName: "PriorityClass", Operator: "NotIn", Values: []string{"high"}},
	{ScopeName: "CrossNamespacePodAffinity", Operator: "Exists"},
	{ScopeName: "VolumeAttributesClass", Operator: "Exists"},
	{ScopeName: "VolumeAttributesClass", Operator: "DoesNotExist"},
	{ScopeName: "VolumeAttributesClass", Operator: "In", Values: []string{"gold", "silver"}},
	{ScopeName: "VolumeAttributesClass", Operator: "NotIn", Values: []string{"gold"}},
}

var names = []core.ResourceName{
	"cpu", "memory", "ephemeral-storage", "requests.cpu", "requests.memory", "requests.ephemeral-storage", "limits.cpu",
	"limits.memory", "limits.ephemeral-storage", "hugepages-2Mi", "requests.hugepages-2Mi", "limits.hugepages-2Mi",
	"requests.example.com/gpu", "limits.example.com/gpu", "example.com/gpu", "requests.example.com/nic",
	"requests.deviceclass.resource.kubernetes.io/big", "requests.deviceclass.resource.kubernetes.io/plain",
	"requests.deviceclass.resource.kubernetes.io/none", "big.deviceclass.resource.k8s.io/devices", "pods", "count/pods",
	"services", "count/services", "services.nodeports", "services.loadbalancers", "persistentvolumeclaims",
	"count/persistentvolumeclaims", "requests.storage", "fast.storageclass.storage.k8s.io/requests.storage",
	"fast.storageclass.storage.k8s.io/persistentvolumeclaims", "fast.storageclass.storage.k8s.io/other",
	"count/resourceclaims.resource.k8s.io", "configmaps", "count/configmaps", "secrets", "count/secrets", "count/other",
}

const each = 400

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	g := &generator{rand.New(rand.NewSource(1))}
	first := line{AllScopes: scopes, AllNames: names, Classes: classes(), Pods: g.owners()}
	for i := range 40 {
		first.Claims = append(first.Claims, g.claim(i, first.Pods))
	}
	known := []runtime.Object{}
	for i := range first.Classes {
		known = append(known, &first.Classes[i])
	}
	for i := range first.Pods {
		known = append(known, &first.Pods[i])
	}
	for i := range first.Claims {
		known = append(known, &first.Claims[i])
	}
	factory := informers.NewSharedInformerFactory(fake.NewClientset(known...), 0)
	configuration, err := install.NewQuotaConfigurationForAdmission(factory, nil)
	check(err)
	factory.Start(context.Background().Done())
	factory.WaitForCacheSync(context.Background().Done())
	// The device class mapping is updated asynchronously.
	time.Sleep(time.Second)

	file, err := os.Create(os.Args[1])
	check(err)
	packed, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	check(err)
	out := json.NewEncoder(packed)
	check(out.Encode(first))
	evaluators := generic.NewRegistry(configuration.Evaluators())
	evaluator := func(group, resource string) quota.Evaluator {
		return evaluators.Get(schema.GroupResource{Group: group, Resource: resource})
	}
	for range each {
		check(out.Encode(judge(evaluator("", "pods"), "pods", g.pod())))
	}
	for range each / 4 {
		check(out.Encode(judge(evaluator("", "services"), "services", g.service())))
		check(out.Encode(judge(evaluator("", "persistentvolumeclaims"), "persistentvolumeclaims", g.storage())))
	}
	for i := range first.Claims {
		check(out.Encode(judge(evaluator("resource.k8s.io", "resourceclaims"), "resourceclaims", &first.Claims[i])))
	}
	check(packed.Close())
	check(file.Close())
}

func judge(evaluator quota.Evaluator, resource string, object runtime.Object) line {
	said := line{Resource: resource, Object: object}
	var err error
	said.Usage, err = evaluator.Usage(object)
	check(err)
	for i, scope := range scopes {
		found, err := evaluator.MatchingScopes(object, []core.ScopedResourceSelectorRequirement{scope})
		check(err)
		if len(found) > 0 {
			said.Scopes = append(said.Scopes, i)
		}
	}
	if err := evaluator.Constraints(names, object); err != nil {
		said.Lacks = err.Error()
	}
	said.Names = evaluator.MatchingResources(names)
	sort.Slice(said.Names, func(i, j int) bool { return said.Names[i] < said.Names[j] })
	return said
}

func classes() []devices.DeviceClass {
	own := "example.com/gpu"
	return []devices.DeviceClass{
		{ObjectMeta: meta.ObjectMeta{Name: "big"}, Spec: devices.DeviceClassSpec{ExtendedResourceName: &own}},
		{ObjectMeta: meta.ObjectMeta{Name: "plain"}},
	}
}
