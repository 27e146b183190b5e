// Record writes down what upstream's printers make of generated objects: the columns of each kind, and the cells of
// each object. The tests of keelson-kinds replay the cells, those of keelson-apiserver the columns.
//
//	cd controlplane/kinds/record/columns && go test -count=1 . -args ../../..
//
// It is a test because only a test can stop the clock, and ages depend on it.
package main

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"io"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	_ "k8s.io/kubernetes/pkg/apis/admissionregistration/install"
	_ "k8s.io/kubernetes/pkg/apis/apiserverinternal/install"
	_ "k8s.io/kubernetes/pkg/apis/apps/install"
	_ "k8s.io/kubernetes/pkg/apis/autoscaling/install"
	_ "k8s.io/kubernetes/pkg/apis/batch/install"
	_ "k8s.io/kubernetes/pkg/apis/certificates/install"
	_ "k8s.io/kubernetes/pkg/apis/coordination/install"
	_ "k8s.io/kubernetes/pkg/apis/core/install"
	_ "k8s.io/kubernetes/pkg/apis/discovery/install"
	_ "k8s.io/kubernetes/pkg/apis/flowcontrol/install"
	_ "k8s.io/kubernetes/pkg/apis/lifecycle/install"
	_ "k8s.io/kubernetes/pkg/apis/networking/install"
	_ "k8s.io/kubernetes/pkg/apis/node/install"
	_ "k8s.io/kubernetes/pkg/apis/policy/install"
	_ "k8s.io/kubernetes/pkg/apis/rbac/install"
	_ "k8s.io/kubernetes/pkg/apis/resource/install"
	_ "k8s.io/kubernetes/pkg/apis/scheduling/install"
	_ "k8s.io/kubernetes/pkg/apis/storage/install"
	_ "k8s.io/kubernetes/pkg/apis/storagemigration/install"
	"k8s.io/kubernetes/pkg/printers"
	"k8s.io/kubernetes/pkg/printers/internalversion"
)

// The kinds that are printed, in the version whose fields our columns read, and how many objects of each are made.
var kinds = []struct {
	group, version string
	count          int
	names          []string
}{
	{"", "v1", 900, []string{"Pod"}},
	{"", "v1", 50, []string{"Service", "Endpoints", "Node", "Event", "PersistentVolume", "PersistentVolumeClaim", "ResourceQuota"}},
	{"", "v1", 10, []string{"PodTemplate", "ReplicationController", "Namespace", "Secret", "ServiceAccount", "ComponentStatus", "ConfigMap"}},
	{"apps", "v1", 25, []string{"Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "ControllerRevision"}},
	{"batch", "v1", 60, []string{"Job", "CronJob"}},
	{"autoscaling", "v2", 80, []string{"HorizontalPodAutoscaler"}},
	{"autoscaling", "v1", 5, []string{"Scale"}},
	{"policy", "v1", 15, []string{"PodDisruptionBudget"}},
	{"networking.k8s.io", "v1", 30, []string{"Ingress", "IngressClass", "NetworkPolicy", "ServiceCIDR", "IPAddress"}},
	{"discovery.k8s.io", "v1", 30, []string{"EndpointSlice"}},
	{"rbac.authorization.k8s.io", "v1", 15, []string{"RoleBinding", "ClusterRoleBinding"}},
	{"certificates.k8s.io", "v1", 25, []string{"CertificateSigningRequest", "ClusterTrustBundle", "PodCertificateRequest"}},
	{"coordination.k8s.io", "v1", 5, []string{"Lease"}},
	{"coordination.k8s.io", "v1beta1", 5, []string{"LeaseCandidate"}},
	{"storage.k8s.io", "v1", 15, []string{"StorageClass", "VolumeAttributesClass", "VolumeAttachment", "CSINode", "CSIDriver"}},
	{"admissionregistration.k8s.io", "v1", 10, []string{"MutatingWebhookConfiguration", "ValidatingWebhookConfiguration", "ValidatingAdmissionPolicy", "MutatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding", "MutatingAdmissionPolicyBinding"}},
	{"flowcontrol.apiserver.k8s.io", "v1", 15, []string{"FlowSchema", "PriorityLevelConfiguration"}},
	{"scheduling.k8s.io", "v1", 10, []string{"PriorityClass"}},
	{"scheduling.k8s.io", "v1beta1", 20, []string{"Workload", "PodGroup"}},
	{"scheduling.k8s.io", "v1alpha3", 10, []string{"CompositePodGroup"}},
	{"node.k8s.io", "v1", 5, []string{"RuntimeClass"}},
	{"resource.k8s.io", "v1", 10, []string{"DeviceClass", "ResourceClaim", "ResourceClaimTemplate", "ResourceSlice"}},
	{"resource.k8s.io", "v1beta2", 10, []string{"DeviceTaintRule"}},
	{"resource.k8s.io", "v1alpha3", 30, []string{"ResourcePoolStatusRequest"}},
	{"internal.apiserver.k8s.io", "v1alpha1", 10, []string{"StorageVersion"}},
	{"storagemigration.k8s.io", "v1", 10, []string{"StorageVersionMigration"}},
	{"lifecycle.k8s.io", "v1alpha1", 60, []string{"EvictionRequest", "Eviction"}},
}

// The columns of a kind. Instead of its description, which is not repeated here, each has a hash of it.
type definition struct {
	Group   string   `json:"group"`
	Kind    string   `json:"kind"`
	Columns [][5]any `json:"columns"`
}

// An object with its cells, or a list with the cells of all.
type line struct {
	Objects []json.RawMessage `json:"objects"`
	Rows    [][]any           `json:"rows"`
}

func TestRecord(t *testing.T) {
	folder := os.Args[len(os.Args)-1]
	definitions, err := os.Create(filepath.Join(folder, "apiserver/tests/recorded/columns.jsonl"))
	check(err)
	cells, err := os.Create(filepath.Join(folder, "kinds/tests/recorded/cells.jsonl.gz"))
	check(err)
	packed, err := gzip.NewWriterLevel(cells, gzip.BestCompression)
	check(err)
	count := 0
	synctest.Test(t, func(t *testing.T) {
		for _, family := range kinds {
			for _, name := range family.names {
				kind := schema.GroupVersionKind{Group: family.group, Version: family.version, Kind: name}
				columns, lines := record(kind, family.count)
				write(definitions, columns)
				for _, l := range lines {
					write(packed, l)
					count += len(l.Rows)
				}
			}
		}
	})
	check(packed.Close())
	check(cells.Close())
	check(definitions.Close())
	fmt.Println(count, "rows")
}

func write(to io.Writer, value any) {
	encoder := json.NewEncoder(to)
	encoder.SetEscapeHTML(false)
	check(encoder.Encode(value))
}

func record(kind schema.GroupVersionKind, count int) (definition, []line) {
	table := printers.NewTableGenerator().With(internalversion.AddHandlers)
	// Each kind has its own seed: a new kind changes no other.
	seed := fnv.New64a()
	seed.Write([]byte(kind.Group + kind.Kind))
	random := &generator{rand.New(rand.NewSource(int64(seed.Sum64() >> 1)))}
	found := definition{Group: kind.Group, Kind: kind.Kind}
	var lines []line
	var few []runtime.Object
	for len(lines) < count {
		body, object := random.object(kind)
		made := printed(table, object)
		if made == nil {
			continue
		}
		found.Columns = columns(made)
		lines = append(lines, line{Objects: []json.RawMessage{body}, Rows: rows(made)})
		if len(few) < 7 {
			few = append(few, object)
		}
	}
	if kind.Kind == "StorageClass" || kind.Kind == "FlowSchema" {
		lines = append(lines, listed(table, kind, few))
	}
	return found, lines
}

// No valid object makes a printer panic; some of ours do.
func printed(table printers.TableGenerator, object runtime.Object) (made *metav1.Table) {
	defer func() { _ = recover() }()
	made, err := table.GenerateTable(object, printers.GenerateOptions{Wide: true})
	check(err)
	return made
}

// A list of objects, for kinds whose rows depend on each other.
func listed(table printers.TableGenerator, kind schema.GroupVersionKind, objects []runtime.Object) line {
	internal := schema.GroupVersionKind{Group: kind.Group, Version: runtime.APIVersionInternal, Kind: kind.Kind + "List"}
	list, err := legacyscheme.Scheme.New(internal)
	check(err)
	items := reflect.ValueOf(list).Elem().FieldByName("Items")
	l := line{}
	for at, object := range objects {
		value := reflect.ValueOf(object).Elem()
		value.FieldByName("Name").SetString(fmt.Sprint(string(rune('a' + at*5%7))))
		items.Set(reflect.Append(items, value))
		l.Objects = append(l.Objects, external(kind, object))
	}
	made, err := table.GenerateTable(list, printers.GenerateOptions{Wide: true})
	check(err)
	l.Rows = rows(made)
	return l
}

func external(kind schema.GroupVersionKind, object runtime.Object) json.RawMessage {
	written, err := legacyscheme.Scheme.ConvertToVersion(object, kind.GroupVersion())
	check(err)
	body, err := json.Marshal(written)
	check(err)
	return short(body)
}

func columns(table *metav1.Table) [][5]any {
	var found [][5]any
	for _, one := range table.ColumnDefinitions {
		hash := fnv.New32a()
		hash.Write([]byte(one.Description))
		found = append(found, [5]any{one.Name, one.Type, one.Format, one.Priority, hash.Sum32()})
	}
	return found
}

// The cells, followed by the reason of the row's Completed condition, if any.
func rows(table *metav1.Table) [][]any {
	found := [][]any{}
	for _, row := range table.Rows {
		cells := row.Cells
		for _, condition := range row.Conditions {
			cells = append(cells, map[string]string{condition.Reason: condition.Message})
		}
		found = append(found, cells)
	}
	return found
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// The time of the test's frozen clock.
var now = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
