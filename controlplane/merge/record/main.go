// Record prints the results of Kubernetes' own packages for random sequences of patches and applies, with the managed fields
// after each. The tests of keelson-merge replay it.
//
//	cd controlplane/merge/record && go run . > ../tests/recorded/sequences.jsonl
//
// Inputs come from a fixed seed, so that a new version of the packages shows up as a difference of answers alone.
package main

import (
	"bufio"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
)

// sequences of each kind, and steps of each sequence.
const (
	sequences = 10
	steps     = 7
)

var kinds = []schema.GroupVersionKind{
	corev1.SchemeGroupVersion.WithKind("Pod"),
	corev1.SchemeGroupVersion.WithKind("Service"),
	corev1.SchemeGroupVersion.WithKind("ConfigMap"),
	corev1.SchemeGroupVersion.WithKind("Secret"),
	corev1.SchemeGroupVersion.WithKind("Node"),
	corev1.SchemeGroupVersion.WithKind("Namespace"),
	corev1.SchemeGroupVersion.WithKind("PersistentVolume"),
	corev1.SchemeGroupVersion.WithKind("PersistentVolumeClaim"),
	corev1.SchemeGroupVersion.WithKind("ServiceAccount"),
	corev1.SchemeGroupVersion.WithKind("Endpoints"),
	corev1.SchemeGroupVersion.WithKind("ResourceQuota"),
	appsv1.SchemeGroupVersion.WithKind("Deployment"),
	appsv1.SchemeGroupVersion.WithKind("StatefulSet"),
	appsv1.SchemeGroupVersion.WithKind("DaemonSet"),
	batchv1.SchemeGroupVersion.WithKind("Job"),
	batchv1.SchemeGroupVersion.WithKind("CronJob"),
	autoscalingv2.SchemeGroupVersion.WithKind("HorizontalPodAutoscaler"),
	networkingv1.SchemeGroupVersion.WithKind("Ingress"),
	networkingv1.SchemeGroupVersion.WithKind("NetworkPolicy"),
	policyv1.SchemeGroupVersion.WithKind("PodDisruptionBudget"),
	rbacv1.SchemeGroupVersion.WithKind("ClusterRole"),
	storagev1.SchemeGroupVersion.WithKind("StorageClass"),
}

func main() {
	known := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{
		corev1.AddToScheme, appsv1.AddToScheme, batchv1.AddToScheme, autoscalingv2.AddToScheme,
		networkingv1.AddToScheme, policyv1.AddToScheme, rbacv1.AddToScheme, storagev1.AddToScheme,
	} {
		check(add(known))
	}
	// Errors that upstream logs are part of what is recorded.
	utilruntime.ErrorHandlers = nil
	converter := managedfields.NewSchemeTypeConverter(known, applySchema())
	out := bufio.NewWriter(os.Stdout)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for number, kind := range kinds {
		for sequence := range sequences {
			random := rand.New(rand.NewSource(int64(number*1000 + sequence)))
			history := newHistory(known, converter, kind, random)
			check(encoder.Encode(line{"apiVersion": kind.GroupVersion().String(), "kind": kind.Kind}))
			count := steps
			if history.crowd = kind.Kind == "ConfigMap" && sequence == 0; history.crowd {
				count = 30
			}
			for range count {
				if taken := history.step(); taken != nil {
					check(encoder.Encode(taken))
				}
			}
		}
	}
	check(out.Flush())
}

type line map[string]any

// applySchema reads the schema that client-go merges with, without compiling all of client-go.
func applySchema() *typed.Parser {
	output, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/client-go").Output()
	check(err)
	path := filepath.Join(strings.TrimSpace(string(output)), "applyconfigurations/internal/internal.go")
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	check(err)
	text := ""
	ast.Inspect(file, func(node ast.Node) bool {
		if call, ok := node.(*ast.CallExpr); ok && len(call.Args) == 1 && text == "" {
			if literal, ok := call.Args[0].(*ast.BasicLit); ok && literal.Kind == token.STRING {
				text, _ = strconv.Unquote(literal.Value)
			}
		}
		return true
	})
	read, err := typed.NewParser(typed.YAMLObject(text))
	check(err)
	return read
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.Intn(len(from))] }
