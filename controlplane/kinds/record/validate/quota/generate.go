package main

import (
	"fmt"
	"math/rand"
	"time"

	core "k8s.io/api/core/v1"
	devices "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Generates objects in which each field that matters to quotas is set half of the time.
type generator struct{ *rand.Rand }

func pick[T any](g *generator, from ...T) T { return from[g.Intn(len(from))] }

// A value, as often as not.
func maybe[T any](g *generator, from ...T) *T {
	if g.Intn(2) == 0 {
		return nil
	}
	value := pick(g, from...)
	return &value
}

func (g *generator) amounts(among ...core.ResourceName) core.ResourceList {
	list := core.ResourceList{}
	for _, name := range among {
		if g.Intn(2) == 0 {
			continue
		}
		amount := pick(g, "1", "2", "3")
		switch name {
		case core.ResourceCPU:
			amount = pick(g, "100m", "1", "1500m", "0")
		case core.ResourceMemory, core.ResourceEphemeralStorage, core.ResourceStorage:
			amount = pick(g, "64Mi", "1Gi", "100M", "1500", "1500m")
		case "hugepages-2Mi":
			amount = pick(g, "2Mi", "4Mi")
		}
		list[name] = resource.MustParse(amount)
	}
	if len(list) == 0 {
		return nil
	}
	return list
}

var computed = []core.ResourceName{
	core.ResourceCPU, core.ResourceMemory, core.ResourceEphemeralStorage, "hugepages-2Mi", "example.com/gpu",
	"deviceclass.resource.kubernetes.io/plain",
}

func (g *generator) requirements(among []core.ResourceName) core.ResourceRequirements {
	return core.ResourceRequirements{Requests: g.amounts(among...), Limits: g.amounts(among...)}
}

func (g *generator) pod() *core.Pod {
	pod := &core.Pod{ObjectMeta: meta.ObjectMeta{Name: "a", Namespace: "default"}}
	for i := range 1 + g.Intn(2) {
		container := core.Container{Name: fmt.Sprintf("c%d", i), Resources: g.requirements(computed)}
		pod.Spec.Containers = append(pod.Spec.Containers, container)
		pod.Status.ContainerStatuses = g.status(pod.Status.ContainerStatuses, container.Name)
	}
	for i := range g.Intn(4) {
		container := core.Container{Name: fmt.Sprintf("i%d", i), Resources: g.requirements(computed)}
		container.RestartPolicy = maybe(g, core.ContainerRestartPolicyAlways)
		pod.Spec.InitContainers = append(pod.Spec.InitContainers, container)
		pod.Status.InitContainerStatuses = g.status(pod.Status.InitContainerStatuses, container.Name)
	}
	if g.Intn(4) == 0 {
		whole := g.requirements([]core.ResourceName{core.ResourceCPU, core.ResourceMemory, "hugepages-2Mi"})
		pod.Spec.Resources = &whole
	}
	if g.Intn(4) == 0 {
		pod.Spec.Overhead = g.amounts(core.ResourceCPU, core.ResourceMemory)
	}
	pod.Spec.ActiveDeadlineSeconds = maybe[int64](g, 0, 5)
	pod.Spec.PriorityClassName = pick(g, "", "high", "low", "other")
	pod.Spec.Affinity = g.affinity()
	pod.Status.Phase = pick(g, "", core.PodPending, core.PodRunning, core.PodRunning, core.PodFailed, core.PodSucceeded)
	if g.Intn(5) == 0 {
		reason := pick(g, "Infeasible", "Deferred")
		pod.Status.Conditions = []core.PodCondition{{Type: core.PodResizePending, Status: "True", Reason: reason}}
	}
	if g.Intn(5) == 0 {
		// Far in the past or future, since the recorder uses the current time.
		at := meta.Date(pick(g, 2020, 2090), 1, 1, 0, 0, 0, 0, time.UTC)
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = &at, maybe[int64](g, 30)
	}
	return pod
}

func (g *generator) status(held []core.ContainerStatus, name string) []core.ContainerStatus {
	if g.Intn(2) == 0 {
		return held
	}
	status := core.ContainerStatus{Name: name, AllocatedResources: g.amounts(computed...)}
	if g.Intn(2) == 0 {
		given := g.requirements(computed)
		status.Resources = &given
	}
	return append(held, status)
}

func (g *generator) affinity() *core.Affinity {
	term := core.PodAffinityTerm{TopologyKey: "zone"}
	switch g.Intn(6) {
	case 0:
		term.Namespaces = []string{"other"}
	case 1:
		term.NamespaceSelector = &meta.LabelSelector{}
	case 2:
	default:
		return nil
	}
	required, preferred := []core.PodAffinityTerm{term}, []core.WeightedPodAffinityTerm{{Weight: 1, PodAffinityTerm: term}}
	return pick(g,
		&core.Affinity{PodAffinity: &core.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}},
		&core.Affinity{PodAffinity: &core.PodAffinity{PreferredDuringSchedulingIgnoredDuringExecution: preferred}},
		&core.Affinity{PodAntiAffinity: &core.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}},
		&core.Affinity{PodAntiAffinity: &core.PodAntiAffinity{PreferredDuringSchedulingIgnoredDuringExecution: preferred}})
}

func (g *generator) service() *core.Service {
	service := &core.Service{ObjectMeta: meta.ObjectMeta{Name: "a", Namespace: "default"}}
	service.Spec.Type = pick(g, core.ServiceTypeClusterIP, core.ServiceTypeNodePort, core.ServiceTypeLoadBalancer, core.ServiceTypeExternalName)
	service.Spec.AllocateLoadBalancerNodePorts = maybe(g, true, false)
	for i := range g.Intn(4) {
		service.Spec.Ports = append(service.Spec.Ports, core.ServicePort{Port: int32(80 + i), NodePort: pick[int32](g, 0, 30000)})
	}
	return service
}

func (g *generator) storage() *core.PersistentVolumeClaim {
	claim := &core.PersistentVolumeClaim{ObjectMeta: meta.ObjectMeta{Name: "a", Namespace: "default"}}
	if g.Intn(4) == 0 {
		claim.Annotations = map[string]string{core.BetaStorageClassAnnotation: pick(g, "", "slow")}
	}
	claim.Spec.StorageClassName = maybe(g, "fast", "")
	claim.Spec.VolumeAttributesClassName = maybe(g, "gold", "iron", "")
	claim.Status.CurrentVolumeAttributesClassName = maybe(g, "silver", "iron")
	if g.Intn(4) == 0 {
		claim.Status.ModifyVolumeStatus = &core.ModifyVolumeStatus{TargetVolumeAttributesClassName: pick(g, "gold", "")}
	}
	claim.Spec.Resources.Requests = g.amounts(core.ResourceStorage)
	claim.Status.AllocatedResources = g.amounts(core.ResourceStorage)
	return claim
}

// Pods that request devices as extended resources, so that claims are created for them.
func (g *generator) owners() []core.Pod {
	pods := []core.Pod{}
	for i := range 8 {
		pod := core.Pod{ObjectMeta: meta.ObjectMeta{Name: fmt.Sprintf("p%d", i), Namespace: "default", UID: types.UID(fmt.Sprintf("u%d", i))}}
		among := []core.ResourceName{"example.com/gpu", "deviceclass.resource.kubernetes.io/big", "deviceclass.resource.kubernetes.io/plain"}
		pod.Spec.Containers = []core.Container{{Name: "c", Resources: core.ResourceRequirements{Requests: g.amounts(among...)}}}
		if g.Intn(3) == 0 {
			pod.Status.ExtendedResourceClaimStatus = &core.PodExtendedResourceClaimStatus{ResourceClaimName: fmt.Sprintf("d%d", g.Intn(40))}
		}
		pods = append(pods, pod)
	}
	return pods
}

func (g *generator) claim(number int, pods []core.Pod) devices.ResourceClaim {
	made := meta.Date(2026, 1, 1+g.Intn(2), 0, 0, 0, 0, time.UTC)
	claim := devices.ResourceClaim{ObjectMeta: meta.ObjectMeta{Name: fmt.Sprintf("d%d", number), Namespace: "default", CreationTimestamp: made}}
	if g.Intn(4) != 0 {
		pod, manages := pick(g, pods...), g.Intn(8) != 0
		claim.Annotations = map[string]string{devices.ExtendedResourceClaimAnnotation: pick(g, "true", "true", "true", "false")}
		claim.OwnerReferences = []meta.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod.Name, UID: pod.UID, Controller: &manages}}
	}
	modes := []devices.DeviceAllocationMode{devices.DeviceAllocationModeExactCount, devices.DeviceAllocationModeExactCount, devices.DeviceAllocationModeAll, "Other"}
	classes := []string{"big", "plain", "none"}
	for i := range g.Intn(4) {
		request := devices.DeviceRequest{Name: fmt.Sprintf("r%d", i)}
		if g.Intn(2) == 0 {
			request.Exactly = &devices.ExactDeviceRequest{DeviceClassName: pick(g, classes...), AllocationMode: pick(g, modes...), Count: int64(g.Intn(5))}
		}
		for j := range g.Intn(3) {
			request.FirstAvailable = append(request.FirstAvailable, devices.DeviceSubRequest{
				Name: fmt.Sprintf("s%d", j), DeviceClassName: pick(g, classes...), AllocationMode: pick(g, modes...), Count: int64(g.Intn(5)),
			})
		}
		claim.Spec.Devices.Requests = append(claim.Spec.Devices.Requests, request)
	}
	return claim
}
