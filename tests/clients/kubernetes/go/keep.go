package main

import (
	"context"
	"fmt"
	"strconv"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// judge notes what an informer says that cannot be true.
type judge struct {
	mutex sync.Mutex
	// newest is the newest version ever seen of each object, its deletion included.
	newest map[string]uint64
	lies   []string
	events int
}

func (j *judge) see(what string, object any) {
	if gone, ok := object.(cache.DeletedFinalStateUnknown); ok {
		// The informer missed the deletion and learned of it from a list: this is the last state it knew.
		object = gone.Obj
	}
	name, version := identify(object)
	j.mutex.Lock()
	defer j.mutex.Unlock()
	j.events++
	if version < j.newest[name] {
		j.lies = append(j.lies, fmt.Sprintf("%s %s at %d after %d", what, name, version, j.newest[name]))
	}
	j.newest[name] = max(version, j.newest[name])
}

func identify(object any) (string, uint64) {
	accessor, err := meta.Accessor(object)
	if err != nil {
		panic(err)
	}
	version, err := strconv.ParseUint(accessor.GetResourceVersion(), 10, 64)
	if err != nil {
		panic(err)
	}
	return accessor.GetName(), version
}

// keep starts the informers and returns what shows their caches.
func keep(client kubernetes.Interface, namespace string) func() any {
	type kept struct {
		informer cache.SharedIndexInformer
		judge    *judge
	}
	caches := map[string]kept{}
	// Without the factory of informers, which takes minutes to compile for all kinds.
	start := func(name, resource, selector string, example runtime.Object) {
		source := cache.NewFilteredListWatchFromClient(client.CoreV1().RESTClient(), resource, namespace,
			func(options *metav1.ListOptions) { options.LabelSelector = selector })
		informer, judge := cache.NewSharedIndexInformer(source, example, 0, nil), &judge{newest: map[string]uint64{}}
		_, err := informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			AddFunc:    func(object any) { judge.see("added", object) },
			UpdateFunc: func(_, object any) { judge.see("changed", object) },
			DeleteFunc: func(object any) { judge.see("deleted", object) },
		})
		if err != nil {
			panic(err)
		}
		go informer.RunWithContext(context.Background())
		caches[name] = kept{informer, judge}
	}
	start("configmaps", "configmaps", "", &corev1.ConfigMap{})
	start("left", "configmaps", "side=left", &corev1.ConfigMap{})
	start("pods", "pods", "", &corev1.Pod{})
	return func() any {
		shown := map[string]any{}
		for name, cache := range caches {
			objects := map[string]uint64{}
			for _, object := range cache.informer.GetStore().List() {
				name, version := identify(object)
				objects[name] = version
			}
			cache.judge.mutex.Lock()
			shown[name] = map[string]any{"objects": objects, "lies": cache.judge.lies, "events": cache.judge.events}
			cache.judge.mutex.Unlock()
		}
		return shown
	}
}
