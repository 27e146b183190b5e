package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	kinds "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/scheme"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/validation"
	"k8s.io/kubernetes/pkg/scheduler/backend/cache"
	"k8s.io/kubernetes/pkg/scheduler/framework/plugins/names"
)

// The kinds that the scheduler reads.
var groups = map[string]schema.GroupVersion{
	"Node":                  v1.SchemeGroupVersion,
	"Pod":                   v1.SchemeGroupVersion,
	"Namespace":             v1.SchemeGroupVersion,
	"Service":               v1.SchemeGroupVersion,
	"ReplicationController": v1.SchemeGroupVersion,
	"PersistentVolume":      v1.SchemeGroupVersion,
	"PersistentVolumeClaim": v1.SchemeGroupVersion,
	"ReplicaSet":            appsv1.SchemeGroupVersion,
	"StatefulSet":           appsv1.SchemeGroupVersion,
	"PodDisruptionBudget":   policyv1.SchemeGroupVersion,
	"StorageClass":          storagev1.SchemeGroupVersion,
	"CSINode":               storagev1.SchemeGroupVersion,
	"CSIDriver":             storagev1.SchemeGroupVersion,
	"CSIStorageCapacity":    storagev1.SchemeGroupVersion,
	"VolumeAttachment":      storagev1.SchemeGroupVersion,
}

// A scheduler whose informers are filled by hand and never started.
type cluster struct {
	ctx      context.Context
	stop     context.CancelFunc
	logger   klog.Logger
	factory  informers.SharedInformerFactory
	snapshot *cache.Snapshot
	sched    *scheduler.Scheduler
	// The candidates of the last preemption.
	dryRun dryRun
	// A node has changed since the last question.
	hasNewNodes bool
}

// A transport without a network.
type offline struct{}

func (offline) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("this scheduler sends no requests")
}

func newCluster(written map[string]any) (*cluster, error) {
	configuration, err := complete(written)
	if err != nil {
		return nil, err
	}
	client, err := kubernetes.NewForConfig(&rest.Config{Transport: offline{}})
	if err != nil {
		return nil, err
	}
	c := &cluster{factory: informers.NewSharedInformerFactory(client, 0), snapshot: cache.NewEmptySnapshot()}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.logger = klog.FromContext(c.ctx)
	recorder := func(string) events.EventRecorderLogger { return &events.FakeRecorder{} }
	c.sched, err = scheduler.New(c.ctx, client, c.factory, nil, recorder,
		scheduler.WithProfiles(configuration.Profiles...),
		scheduler.WithParallelism(1),
		scheduler.WithPercentageOfNodesToScore(configuration.PercentageOfNodesToScore),
		scheduler.WithNodeInfoSnapshot(c.snapshot))
	if err != nil {
		return nil, err
	}
	for _, profile := range c.sched.Profiles {
		c.dryRun.observe(profile)
	}
	return c, nil
}

// complete gives a configuration its defaults, and validates it.
func complete(written map[string]any) (*config.KubeSchedulerConfiguration, error) {
	if written == nil {
		written = map[string]any{"percentageOfNodesToScore": 100}
	}
	written["apiVersion"], written["kind"] = "kubescheduler.config.k8s.io/v1", "KubeSchedulerConfiguration"
	text, err := json.Marshal(written)
	if err != nil {
		return nil, err
	}
	object, kind, err := scheme.Codecs.UniversalDecoder().Decode(text, nil, nil)
	if err != nil {
		return nil, err
	}
	configuration := object.(*config.KubeSchedulerConfiguration)
	configuration.APIVersion = kind.GroupVersion().String()
	if problems := validation.ValidateKubeSchedulerConfiguration(configuration); problems != nil {
		return nil, problems
	}
	// Keelson has no dynamic resources. To pods without such claims the plugin makes one difference, which is a defect: after the
	// refusal of an earlier prefilter its postfilter fails, and the message ends in "not found" instead of preemption's part.
	for _, profile := range configuration.Profiles {
		enabled := &profile.Plugins.MultiPoint.Enabled
		*enabled = slices.DeleteFunc(*enabled, func(plugin config.Plugin) bool { return plugin.Name == names.DynamicResources })
	}
	return configuration, nil
}

// change applies or deletes an object. Kinds that the scheduler does not read are ignored.
func (c *cluster) change(text []byte, exists bool) error {
	var head metav1.TypeMeta
	if err := json.Unmarshal(text, &head); err != nil {
		return err
	}
	if head.Kind == "" {
		return errors.New("the object has no kind")
	}
	group, isRead := groups[head.Kind]
	if !isRead {
		return nil
	}
	object, err := kinds.Scheme.New(group.WithKind(head.Kind))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, object); err != nil {
		return err
	}
	switch typed := object.(type) {
	case *v1.Pod:
		return c.changePod(typed, exists && typed.Status.Phase != v1.PodSucceeded && typed.Status.Phase != v1.PodFailed)
	case *v1.Node:
		if err := c.changeNode(typed, exists); err != nil {
			return err
		}
	}
	resource, _ := meta.UnsafeGuessKindToResource(group.WithKind(head.Kind))
	informer, err := c.factory.ForResource(resource)
	if err != nil {
		return err
	}
	if exists {
		return informer.Informer().GetIndexer().Update(object)
	}
	return informer.Informer().GetIndexer().Delete(object)
}

func (c *cluster) changeNode(node *v1.Node, exists bool) error {
	c.hasNewNodes = true
	old, missing := c.factory.Core().V1().Nodes().Lister().Get(node.Name)
	switch {
	case missing == nil && exists:
		c.sched.Cache.UpdateNode(c.logger, old, node)
	case missing == nil:
		return c.sched.Cache.RemoveNode(c.logger, old)
	case exists:
		c.sched.Cache.AddNode(c.logger, node)
	}
	return nil
}

func (c *cluster) changePod(pod *v1.Pod, exists bool) error {
	pods := c.factory.Core().V1().Pods()
	if old, missing := pods.Lister().Pods(pod.Namespace).Get(pod.Name); missing == nil {
		if old.Spec.NodeName == "" {
			c.sched.SchedulingQueue.Delete(c.logger, old)
		} else if err := c.sched.Cache.RemovePod(c.logger, old); err != nil {
			return err
		}
	}
	if !exists {
		return pods.Informer().GetIndexer().Delete(pod)
	}
	if err := pods.Informer().GetIndexer().Update(pod); err != nil {
		return err
	}
	if pod.Spec.NodeName != "" {
		return c.sched.Cache.AddPod(c.logger, pod)
	}
	if pod.Status.NominatedNodeName != "" && c.sched.Profiles.HandlesSchedulerName(pod.Spec.SchedulerName) {
		// Filters read nominated pods from the queue; nothing takes them out of it.
		c.sched.SchedulingQueue.Add(c.ctx, pod)
	}
	return nil
}

// refresh brings the snapshot up to date. After a change of a node it is taken anew: an updated one keeps the order of nodes that
// changed their zone, and the counts of images on unchanged nodes, until some later change.
func (c *cluster) refresh() error {
	if c.hasNewNodes {
		*c.snapshot, c.hasNewNodes = *cache.NewEmptySnapshot(), false
	}
	return c.sched.Cache.UpdateSnapshot(c.logger, c.snapshot)
}
