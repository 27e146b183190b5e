// Nodes records the decisions of Kubernetes' own node authorizer for generated requests and generated graphs of pods, volumes
// and related objects. The tests of keelson-apiserver replay it.
//
//	cd controlplane/apiserver/record/access && go run ./nodes ../../tests/recorded/nodes.jsonl.gz
//
// Each line is one cluster with its requests. Inputs come from a fixed seed.
package main

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/kubernetes/pkg/auth/nodeidentifier"
	"k8s.io/kubernetes/plugin/pkg/auth/authorizer/node"
	"k8s.io/kubernetes/plugin/pkg/auth/authorizer/rbac/bootstrappolicy"
)

const (
	clusters  = 300
	questions = 60
)

type question struct {
	User      string   `json:"u"`
	Groups    []string `json:"g,omitempty"`
	Verb      string   `json:"v"`
	Namespace string   `json:"ns,omitempty"`
	Group     string   `json:"a,omitempty"`
	Resource  string   `json:"r,omitempty"`
	Below     string   `json:"s,omitempty"`
	Name      string   `json:"n,omitempty"`
	Path      string   `json:"p,omitempty"`
	Fields    string   `json:"f,omitempty"`
	// Answer: the reason, after a + where it is allowed.
	Answer string `json:"="`
}

// cluster is what stands between nodes and objects.
type cluster struct {
	Pods         []*corev1.Pod                           `json:"pods"`
	Volumes      []*corev1.PersistentVolume              `json:"persistentvolumes"`
	Attachments  []*storagev1.VolumeAttachment           `json:"volumeattachments"`
	Slices       []*resourcev1.ResourceSlice             `json:"resourceslices"`
	Certificates []*certificatesv1.PodCertificateRequest `json:"podcertificaterequests"`
}

func main() {
	file, err := os.Create(os.Args[1])
	check(err)
	packed, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	check(err)
	encoder := json.NewEncoder(packed)
	encoder.SetEscapeHTML(false)
	random := rand.New(rand.NewSource(1))
	for range clusters {
		check(encoder.Encode(record(random)))
	}
	check(packed.Close())
	check(file.Close())
}

func record(random *rand.Rand) map[string]any {
	c := generate(random)
	graph := node.NewGraph()
	for _, pod := range c.Pods {
		// Pods without a node are none of the graph's.
		if pod.Spec.NodeName != "" {
			graph.AddPod(pod)
		}
	}
	for _, volume := range c.Volumes {
		graph.AddPV(volume)
	}
	for _, attachment := range c.Attachments {
		graph.AddVolumeAttachment(attachment.Name, attachment.Spec.NodeName)
	}
	for _, slice := range c.Slices {
		name := ""
		if slice.Spec.NodeName != nil {
			name = *slice.Spec.NodeName
		}
		graph.AddResourceSlice(slice.Name, name)
	}
	for _, request := range c.Certificates {
		graph.AddPodCertificateRequest(request)
	}
	judge := node.NewAuthorizer(graph, nodeidentifier.NewDefaultNodeIdentifier(), bootstrappolicy.NodeRules())
	var asked []question
	for range questions {
		q := ask(random)
		selector, err := fields.ParseSelector(q.Fields)
		check(err)
		decision, reason, err := judge.Authorize(context.Background(), authorizer.AttributesRecord{
			User: &user.DefaultInfo{Name: q.User, Groups: q.Groups},
			Verb: q.Verb, Namespace: q.Namespace, APIGroup: q.Group, APIVersion: "v1", Resource: q.Resource,
			Subresource: q.Below, Name: q.Name, ResourceRequest: q.Path == "", Path: q.Path,
			FieldSelectorRequirements: selector.Requirements(),
		})
		check(err)
		q.Answer = reason
		if decision == authorizer.DecisionAllow {
			q.Answer = "+" + reason
		}
		asked = append(asked, q)
	}
	return map[string]any{"cluster": c, "questions": asked}
}

var (
	nodes      = []string{"n1", "n2", "n3"}
	namespaces = []string{"a", "b"}
	names      = []string{"one", "two", "three", "pod-0-data", "pod-1-data"}
)

func generate(random *rand.Rand) cluster {
	var c cluster
	for at := range 1 + random.Intn(5) {
		c.Pods = append(c.Pods, pod(random, fmt.Sprintf("pod-%d", at)))
	}
	for _, name := range names[:random.Intn(4)] {
		c.Volumes = append(c.Volumes, volume(random, name))
	}
	for _, name := range names[:random.Intn(3)] {
		c.Attachments = append(c.Attachments, &storagev1.VolumeAttachment{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       storagev1.VolumeAttachmentSpec{Attacher: "x", NodeName: pick(random, nodes...)},
		})
		slice := &resourcev1.ResourceSlice{ObjectMeta: metav1.ObjectMeta{Name: name}}
		if random.Intn(3) > 0 {
			slice.Spec.NodeName = pointer(pick(random, nodes...))
		}
		c.Slices = append(c.Slices, slice)
		c.Certificates = append(c.Certificates, &certificatesv1.PodCertificateRequest{
			ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: pick(random, namespaces...)},
			Spec:       certificatesv1.PodCertificateRequestSpec{NodeName: types.NodeName(pick(random, nodes...))},
		})
	}
	return c
}

func pod(random *rand.Rand, name string) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: pick(random, namespaces...)}}
	if random.Intn(8) == 0 {
		p.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: "x"}
	}
	p.Spec.NodeName = pick(random, "", "n1", "n1", "n2", "n3")
	if random.Intn(2) == 0 {
		p.Spec.ServiceAccountName = pick(random, names...)
	}
	if random.Intn(4) == 0 {
		p.Spec.ImagePullSecrets = []corev1.LocalObjectReference{{Name: pick(random, names...)}}
	}
	container := corev1.Container{Name: "c"}
	local := corev1.LocalObjectReference{Name: pick(random, names...)}
	switch random.Intn(6) {
	case 0:
		container.EnvFrom = []corev1.EnvFromSource{{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: local}}}
	case 1:
		container.EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: local}}}
	case 2:
		key := &corev1.SecretKeySelector{LocalObjectReference: local, Key: "k"}
		container.Env = []corev1.EnvVar{{Name: "E", ValueFrom: &corev1.EnvVarSource{SecretKeyRef: key}}}
	case 3:
		key := &corev1.ConfigMapKeySelector{LocalObjectReference: local, Key: "k"}
		container.Env = []corev1.EnvVar{{Name: "E", ValueFrom: &corev1.EnvVarSource{ConfigMapKeyRef: key}}}
	}
	switch random.Intn(3) {
	case 0:
		p.Spec.InitContainers = []corev1.Container{container}
	case 1:
		common := corev1.EphemeralContainerCommon{Name: "e", Env: container.Env, EnvFrom: container.EnvFrom}
		p.Spec.EphemeralContainers = []corev1.EphemeralContainer{{EphemeralContainerCommon: common}}
	default:
		p.Spec.Containers = []corev1.Container{container}
	}
	for range random.Intn(3) {
		p.Spec.Volumes = append(p.Spec.Volumes, corev1.Volume{Name: pick(random, "data", "more"), VolumeSource: source(random)})
	}
	if random.Intn(3) == 0 {
		claim := corev1.PodResourceClaim{Name: "gpu"}
		if random.Intn(2) == 0 {
			claim.ResourceClaimName = pointer(pick(random, names...))
		} else {
			claim.ResourceClaimTemplateName = pointer("template")
			status := corev1.PodResourceClaimStatus{Name: pick(random, "gpu", "other")}
			if random.Intn(3) > 0 {
				status.ResourceClaimName = pointer(pick(random, names...))
			}
			p.Status.ResourceClaimStatuses = []corev1.PodResourceClaimStatus{status}
		}
		p.Spec.ResourceClaims = []corev1.PodResourceClaim{claim}
	}
	if random.Intn(10) == 0 {
		p.Status.ExtendedResourceClaimStatus = &corev1.PodExtendedResourceClaimStatus{ResourceClaimName: pick(random, names...)}
	}
	return p
}

func source(random *rand.Rand) corev1.VolumeSource {
	name := pick(random, names...)
	local := &corev1.LocalObjectReference{Name: name}
	switch random.Intn(16) {
	case 0:
		return corev1.VolumeSource{AzureFile: &corev1.AzureFileVolumeSource{SecretName: name}}
	case 1:
		return corev1.VolumeSource{CephFS: &corev1.CephFSVolumeSource{SecretRef: local}}
	case 2:
		return corev1.VolumeSource{Cinder: &corev1.CinderVolumeSource{SecretRef: local}}
	case 3:
		return corev1.VolumeSource{FlexVolume: &corev1.FlexVolumeSource{SecretRef: local}}
	case 4:
		return corev1.VolumeSource{RBD: &corev1.RBDVolumeSource{SecretRef: local}}
	case 5:
		return corev1.VolumeSource{ScaleIO: &corev1.ScaleIOVolumeSource{SecretRef: local}}
	case 6:
		return corev1.VolumeSource{ISCSI: &corev1.ISCSIVolumeSource{SecretRef: local}}
	case 7:
		return corev1.VolumeSource{StorageOS: &corev1.StorageOSVolumeSource{SecretRef: local}}
	case 8:
		return corev1.VolumeSource{CSI: &corev1.CSIVolumeSource{NodePublishSecretRef: local}}
	case 9:
		return corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: *local}}
	case 10:
		return corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{Sources: []corev1.VolumeProjection{
			{Secret: &corev1.SecretProjection{LocalObjectReference: *local}},
			{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: corev1.LocalObjectReference{Name: pick(random, names...)}}},
		}}}
	case 11:
		return corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{}}
	case 12, 13:
		return corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}
	default:
		return corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: name}}
	}
}

func volume(random *rand.Rand, name string) *corev1.PersistentVolume {
	v := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: name}}
	if random.Intn(5) > 0 {
		v.Spec.ClaimRef = &corev1.ObjectReference{Namespace: pick(random, namespaces...), Name: pick(random, names...)}
	}
	secret := &corev1.SecretReference{Name: pick(random, names...), Namespace: pick(random, "", "a", "b")}
	switch random.Intn(11) {
	case 0:
		azure := &corev1.AzureFilePersistentVolumeSource{SecretName: secret.Name}
		if secret.Namespace != "" {
			azure.SecretNamespace = &secret.Namespace
		}
		v.Spec.AzureFile = azure
	case 1:
		v.Spec.CephFS = &corev1.CephFSPersistentVolumeSource{SecretRef: secret}
	case 2:
		v.Spec.Cinder = &corev1.CinderPersistentVolumeSource{SecretRef: secret}
	case 3:
		v.Spec.FlexVolume = &corev1.FlexPersistentVolumeSource{SecretRef: secret}
	case 4:
		v.Spec.RBD = &corev1.RBDPersistentVolumeSource{SecretRef: secret}
	case 5:
		v.Spec.ScaleIO = &corev1.ScaleIOPersistentVolumeSource{SecretRef: secret}
	case 6:
		v.Spec.ISCSI = &corev1.ISCSIPersistentVolumeSource{SecretRef: secret}
	case 7:
		v.Spec.StorageOS = &corev1.StorageOSPersistentVolumeSource{SecretRef: &corev1.ObjectReference{Name: secret.Name, Namespace: secret.Namespace}}
	default:
		csi := &corev1.CSIPersistentVolumeSource{Driver: "x", VolumeHandle: "y"}
		switch random.Intn(5) {
		case 0:
			csi.ControllerPublishSecretRef = secret
		case 1:
			csi.ControllerExpandSecretRef = secret
		case 2:
			csi.NodePublishSecretRef = secret
		case 3:
			csi.NodeStageSecretRef = secret
		default:
			csi.NodeExpandSecretRef = secret
		}
		v.Spec.CSI = csi
	}
	return v
}

// things are resources, those more often that depend on what a node has.
var things = [][2]string{
	{"", "secrets"}, {"", "secrets"}, {"", "secrets"}, {"", "secrets"}, {"", "configmaps"}, {"", "configmaps"},
	{"", "persistentvolumeclaims"}, {"", "persistentvolumeclaims"}, {"", "persistentvolumes"}, {"", "persistentvolumes"},
	{"", "serviceaccounts"}, {"", "serviceaccounts"}, {"resource.k8s.io", "resourceclaims"}, {"resource.k8s.io", "resourceclaims"},
	{"resource.k8s.io", "resourceslices"}, {"storage.k8s.io", "volumeattachments"}, {"storage.k8s.io", "csinodes"},
	{"coordination.k8s.io", "leases"}, {"", "pods"}, {"", "pods"}, {"", "nodes"}, {"certificates.k8s.io", "podcertificaterequests"},
	{"", "services"}, {"", "events"}, {"events.k8s.io", "events"}, {"", "endpoints"}, {"certificates.k8s.io", "certificatesigningrequests"},
	{"storage.k8s.io", "csidrivers"}, {"node.k8s.io", "runtimeclasses"}, {"certificates.k8s.io", "clustertrustbundles"},
	{"authentication.k8s.io", "tokenreviews"}, {"authorization.k8s.io", "subjectaccessreviews"}, {"apps", "deployments"},
}

func ask(random *rand.Rand) question {
	q := question{User: "system:node:" + pick(random, "n1", "n1", "n2", "n3", "n4"), Groups: []string{"system:nodes"}}
	switch random.Intn(30) {
	case 0:
		q.Groups = nil
	case 1:
		q.User = "jane"
	case 2:
		q.User = "system:node:"
	}
	q.Verb = pick(random, "get", "get", "get", "get", "list", "watch", "create", "update", "patch", "delete", "deletecollection")
	if random.Intn(40) == 0 {
		q.Path = "/healthz"
		return q
	}
	thing := pick(random, things...)
	q.Group, q.Resource = thing[0], thing[1]
	q.Namespace = pick(random, "a", "a", "b", "")
	q.Name = pick(random, "", "n1", "pod-0", "pod-1", "one", "one", "two", "two", "three", "pod-0-data", "pod-1-data")
	switch q.Resource {
	case "persistentvolumes", "nodes", "volumeattachments", "resourceslices", "csinodes":
		q.Namespace = ""
	case "leases":
		q.Namespace = pick(random, "a", "kube-node-lease", "kube-node-lease")
	}
	if random.Intn(6) == 0 {
		q.Below = pick(random, "status", "token", "eviction", "log")
	}
	if random.Intn(4) == 0 {
		q.Fields = pick(random, "spec.nodeName=n1", "spec.nodeName=n2", "spec.nodeName!=n1", "metadata.name=one")
	}
	return q
}

func pick[T any](random *rand.Rand, all ...T) T {
	return all[random.Intn(len(all))]
}

func pointer[T any](value T) *T {
	return &value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
