package main

import (
	"encoding/json"
	"math/rand"
	"reflect"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
)

// Makes objects with the fields that printers look at, and a few beside them.
type generator struct{ *rand.Rand }

func pick[T any](g *generator, from ...T) T { return from[g.Intn(len(from))] }

// An object of a kind, as JSON and in upstream's internal version.
func (g *generator) object(kind schema.GroupVersionKind) (json.RawMessage, runtime.Object) {
	for {
		made, err := legacyscheme.Scheme.New(kind)
		check(err)
		g.structure(reflect.ValueOf(made).Elem(), kind.Kind, 0)
		made.GetObjectKind().SetGroupVersionKind(kind)
		body, err := json.Marshal(made)
		check(err)
		// Decoded again, so that values with the same JSON are equal.
		again, err := legacyscheme.Scheme.New(kind)
		check(err)
		check(json.Unmarshal(body, again))
		if held := internal(again); held != nil {
			return short(body), held
		}
	}
}

// The same object without the fields that say null.
func short(body []byte) json.RawMessage {
	var whole any
	check(json.Unmarshal(body, &whole))
	var strip func(any)
	strip = func(value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, inner := range value {
				if inner == nil && !slices.Contains(keys, name) {
					delete(value, name)
				}
				strip(inner)
			}
		case []any:
			for _, inner := range value {
				strip(inner)
			}
		}
	}
	strip(whole)
	body, err := json.Marshal(whole)
	check(err)
	return body
}

// Some objects cannot be converted without their defaults.
func internal(object runtime.Object) (held runtime.Object) {
	defer func() {
		if recover() != nil {
			held = nil
		}
	}()
	held, err := legacyscheme.Scheme.ConvertToVersion(object, runtime.InternalGroupVersioner)
	if err != nil {
		return nil
	}
	return held
}

// Fields that are filled, in structs of any type. Others stay empty.
var fields = func() map[string]bool {
	found := map[string]bool{}
	for _, name := range strings.Fields(`
		ObjectMeta Spec Status Template Data BinaryData Type Subsets Addresses Ports Port NodePort Protocol IP Hostname
		Containers InitContainers Name Image RestartPolicy NodeName ReadinessGates ConditionType Conditions Reason Phase
		PodIPs NominatedNodeName ContainerStatuses InitContainerStatuses State LastTerminationState Waiting Running
		Terminated ExitCode Signal FinishedAt Ready RestartCount Started Selector MatchLabels MatchExpressions Key Operator
		Values Value Replicas ReadyReplicas UpdatedReplicas AvailableReplicas DesiredNumberScheduled CurrentNumberScheduled
		NumberReady UpdatedNumberScheduled NumberAvailable NodeSelector Completions Parallelism Succeeded StartTime
		CompletionTime Schedule TimeZone Suspend Active LastScheduleTime JobTemplate ClusterIP ClusterIPs ExternalIPs
		ExternalName LoadBalancer Ingress IngressClassName Rules Host TLS Controller Parameters APIGroup Kind AddressType
		Endpoints CIDRs ParentRef Group Resource Namespace PodSelector Unschedulable NodeInfo KubeletVersion OSImage
		KernelVersion ContainerRuntimeVersion Architecture Address FirstTimestamp LastTimestamp EventTime Series Count
		LastObservedTime InvolvedObject FieldPath Source Component ReportingController ReportingInstance Message
		Capacity AccessModes PersistentVolumeReclaimPolicy ClaimRef StorageClassName VolumeAttributesClassName VolumeMode
		VolumeName Hard Used MinAvailable MaxUnavailable DisruptionsAllowed Error Revision Metrics External Pods Object
		ContainerResource Target AverageValue AverageUtilization Current CurrentMetrics MinReplicas MaxReplicas
		CurrentReplicas ScaleTargetRef RoleRef Subjects SignerName Username ExpirationSeconds Certificate PodName
		ServiceAccountName UnverifiedUserAnnotations HolderIdentity LeaseName BinaryVersion EmulationVersion Provisioner
		ReclaimPolicy VolumeBindingMode AllowVolumeExpansion DriverName Attacher PersistentVolumeName Attached Drivers
		AttachRequired PodInfoOnMount StorageCapacity TokenRequests Audience RequiresRepublish VolumeLifecycleModes
		Webhooks Validations Mutations ParamKind APIVersion PolicyName PriorityLevelConfiguration MatchingPrecedence
		DistinguisherMethod Limited NominalConcurrencyShares LimitResponse Queuing Queues HandSize QueueLengthLimit
		GlobalDefault PreemptionPolicy SchedulingPolicy Gang WorkloadRef WorkloadName Handler Allocation ReservedFor
		Driver Pool Taint Effect TimeAdded PoolCount ValidationError TotalDevices AvailableDevices AllocatedDevices
		UnavailableDevices CommonEncodingVersion StorageVersions APIServerID EncodingVersion Pod Requester Intent
		ObservedGeneration TargetResponders Responders HeartbeatTime ExpectedCompletionTime Requesters
		LastTransitionTime Metric`) {
		found[name] = true
	}
	return found
}()

// The keys of maps.
var keys = []string{"storage", "limits.cpu", "requests.cpu", "app"}

// Types that have more of these fields than printers look at.
var narrow = map[string]string{
	"Container":           "Name Image RestartPolicy",
	"ContainerStatus":     "Name State LastTerminationState Ready RestartCount Started",
	"PodCondition":        "Type Status Reason",
	"MetricIdentifier":    "Name",
	"PodStatus":           "Phase Reason Conditions NominatedNodeName PodIPs ContainerStatuses InitContainerStatuses",
	"LoadBalancerIngress": "IP Hostname",
}

// String values by field name, prefixed with the type where that matters.
var texts = map[string]string{
	"Phase":                           "Pending Running Succeeded Failed Unknown",
	"PodStatus.Reason":                "- - - NodeLost Evicted",
	"PodCondition.Type":               "Ready Initialized PodScheduled gate-a gate-b",
	"PodReadinessGate.Type":           "gate-a gate-b",
	"ConditionType":                   "gate-a gate-b",
	"PodCondition.Reason":             "- - SchedulingGated",
	"ContainerStateWaiting.Reason":    "- PodInitializing CrashLoopBackOff ImagePullBackOff",
	"ContainerStateTerminated.Reason": "- - Completed Completed Error OOMKilled",
	"RestartPolicy":                   "Always Always Never",
	"Operator":                        "In NotIn Exists DoesNotExist",
	"ServiceSpec.Type":                "ClusterIP NodePort LoadBalancer LoadBalancer ExternalName -",
	"IP":                              "10.0.0.1 10.0.0.2 10.0.0.3 fd00::1",
	"Addresses":                       "10.0.0.1 10.0.0.2 10.0.0.3 fd00::1",
	"Host":                            "- a.example.com b.example.com",
	"NodeCondition.Type":              "Ready Ready MemoryPressure",
	"NodeAddress.Type":                "InternalIP ExternalIP Hostname",
	"JobCondition.Type":               "Complete Failed Suspended FailureTarget SuccessCriteriaMet",
	"MetricSpec.Type":                 "External Pods Object Resource ContainerResource Other",
	"AccessModes":                     "ReadWriteOnce ReadOnlyMany ReadWriteMany ReadWriteOncePod",
	"Subject.Kind":                    "User Group ServiceAccount Other",
	"CertificateSigningRequestCondition.Type": "Approved Denied Failed",
	"ComponentCondition.Type":                 "Healthy Other",
	"FlowSchemaCondition.Type":                "Dangling Other",
	"Condition.Type":                          "Issued Denied Failed Complete Running Succeeded TargetEvicted PodGroupInitiallyScheduled DisruptionTarget",
	"Status":                                  "True True False Unknown",
	"TargetResponder.State":                   "Active Canceled Completed Inactive Interrupted",
	"Intent":                                  "Eviction Withdrawn",
	"Key":                                     "a b c",
	"Message":                                 "- words <words>&",
	"APIVersion":                              "v1 apps/v1",
}

// Ages, among them some at which the words change, and one that is still to come.
var ages = []time.Duration{
	-time.Hour, -time.Second, 0, 42 * time.Second, 2 * time.Minute, 5*time.Minute + 7*time.Second, 10 * time.Minute, 3*time.Hour + 4*time.Minute,
	9 * time.Hour, 50 * time.Hour, 72 * time.Hour, 20 * 24 * time.Hour, 900 * 24 * time.Hour, 4000 * 24 * time.Hour,
}

func (g *generator) time() time.Time { return now.Add(-pick(g, ages...)) }

func (g *generator) metadata() metav1.ObjectMeta {
	made := metav1.ObjectMeta{Name: pick(g, "a", "b", "c")}
	if g.Intn(8) > 0 {
		made.CreationTimestamp = metav1.NewTime(g.time())
	}
	if g.Intn(6) == 0 {
		deleted := metav1.NewTime(now)
		made.DeletionTimestamp = &deleted
	}
	made.Labels = g.entries("app", "node-role.kubernetes.io/worker", "node-role.kubernetes.io/", "kubernetes.io/role")
	made.Annotations = g.entries("storageclass.kubernetes.io/is-default-class", "ingressclass.kubernetes.io/is-default-class", "volume.beta.kubernetes.io/storage-class")
	if g.Intn(4) == 0 {
		controls := g.Intn(3) > 0
		made.OwnerReferences = []metav1.OwnerReference{{APIVersion: pick(g, "v1", "apps/v1"), Kind: "ReplicaSet", Name: "owner", Controller: &controls}}
	}
	return made
}

func (g *generator) entries(names ...string) map[string]string {
	var made map[string]string
	for _, name := range names {
		if g.Intn(4) == 0 {
			if made == nil {
				made = map[string]string{}
			}
			made[name] = pick(g, "true", "x", "")
		}
	}
	return made
}

func (g *generator) structure(value reflect.Value, of string, depth int) {
	looked, ok := narrow[value.Type().Name()]
	if value.Type().Name() == "ContainerState" {
		looked, ok = pick(g, "Waiting", "Running", "Running", "Terminated"), true
	}
	for at := range value.NumField() {
		field := value.Type().Field(at)
		if ok && !slices.Contains(strings.Fields(looked), field.Name) {
			continue
		}
		if field.Anonymous && field.Name != "ObjectMeta" && field.Name != "TypeMeta" || fields[field.Name] {
			g.value(value.Field(at), of, field.Name, depth+1)
		}
	}
}

func (g *generator) value(value reflect.Value, of, name string, depth int) {
	switch value.Interface().(type) {
	case metav1.ObjectMeta:
		value.Set(reflect.ValueOf(g.metadata()))
		return
	case metav1.Time:
		if g.Intn(4) > 0 {
			value.Set(reflect.ValueOf(metav1.NewTime(g.time())))
		}
		return
	case metav1.MicroTime:
		if g.Intn(4) > 0 {
			value.Set(reflect.ValueOf(metav1.NewMicroTime(g.time().Add(-5 * time.Microsecond))))
		}
		return
	case resource.Quantity:
		value.Set(reflect.ValueOf(resource.MustParse(pick(g, "0", "1", "100m", "1Gi", "1500u"))))
		return
	case intstr.IntOrString:
		value.Set(reflect.ValueOf(pick(g, intstr.FromInt32(0), intstr.FromInt32(2), intstr.FromString("25%"))))
		return
	case runtime.RawExtension:
		return
	}
	missing := g.Intn(10) < 3 || name == "InitContainerStatuses" && g.Intn(2) == 0
	switch value.Kind() {
	case reflect.Pointer:
		if !missing && depth < 14 {
			value.Set(reflect.New(value.Type().Elem()))
			g.value(value.Elem(), of, name, depth+1)
		}
	case reflect.Struct:
		g.structure(value, value.Type().Name(), depth)
	case reflect.Slice:
		if missing {
			return
		}
		if value.Type().Elem().Kind() == reflect.Uint8 {
			value.SetBytes([]byte("ab"))
			return
		}
		made := reflect.MakeSlice(value.Type(), pick(g, 1, 1, 1, 2, 2, 3, 4), 4)
		for at := range made.Len() {
			g.value(made.Index(at), of, name, depth+1)
		}
		value.Set(made)
	case reflect.Map:
		if missing {
			return
		}
		made := reflect.MakeMap(value.Type())
		for _, key := range keys {
			if g.Intn(2) == 0 {
				entry := reflect.New(value.Type().Elem()).Elem()
				g.value(entry, of, name, depth+1)
				made.SetMapIndex(reflect.ValueOf(key).Convert(value.Type().Key()), entry)
			}
		}
		value.Set(made)
	case reflect.String:
		value.SetString(g.text(of, name))
	case reflect.Bool:
		value.SetBool(g.Intn(2) == 0)
	case reflect.Int, reflect.Int32, reflect.Int64:
		value.SetInt(pick(g, int64(0), 0, 1, 2, 9, 137))
	}
}

func (g *generator) text(of, field string) string {
	words, ok := texts[of+"."+field]
	if !ok {
		words, ok = texts[field]
	}
	if !ok {
		words = "a b c -"
	}
	word := pick(g, strings.Fields(words)...)
	return strings.TrimPrefix(word, "-")
}
