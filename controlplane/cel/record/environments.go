package main

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/version"
	plugincel "k8s.io/apiserver/pkg/admission/plugin/cel"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	apiservercel "k8s.io/apiserver/pkg/cel"
	"k8s.io/apiserver/pkg/cel/common"
	"k8s.io/apiserver/pkg/cel/environment"
	"k8s.io/apiserver/pkg/cel/lazy"
	"k8s.io/apiserver/pkg/cel/library"
	"k8s.io/apiserver/pkg/cel/mutation"
)

// base is what kube-apiserver 1.37 has: new expressions must be understood by 1.36.
var base = environment.MustBaseEnvSet(version.MajorMinor(1, 36))

// variablesType is what a policy with three variables sees.
var variablesType = apiservercel.NewObjectType("kubernetes.variables", map[string]*apiservercel.DeclField{
	"count": apiservercel.NewDeclField("count", apiservercel.IntType, true, nil, nil),
	"names": apiservercel.NewDeclField("names", apiservercel.NewListType(apiservercel.StringType, -1), true, nil, nil),
	"any":   apiservercel.NewDeclField("any", apiservercel.DynType, true, nil, nil),
})

func admission(patches bool) *environment.EnvSet {
	request, namespace := plugincel.BuildRequestType(), plugincel.BuildNamespaceType()
	options := []environment.VersionedOptions{{
		IntroducedVersion: version.MajorMinor(1, 0),
		EnvOptions: []cel.EnvOption{
			cel.Variable("object", cel.DynType),
			cel.Variable("oldObject", cel.DynType),
			cel.Variable("params", cel.DynType),
			cel.Variable("namespaceObject", namespace.CelType()),
			cel.Variable("request", request.CelType()),
			cel.Variable("variables", variablesType.CelType()),
			cel.Variable("authorizer", library.AuthorizerType),
			cel.Variable("authorizer.requestResource", library.ResourceCheckType),
		},
		DeclTypes: []*apiservercel.DeclType{namespace, request, variablesType},
	}, environment.StrictCostOpt}
	if patches {
		options = append(options, environment.VersionedOptions{
			IntroducedVersion: version.MajorMinor(1, 0),
			EnvOptions:        []cel.EnvOption{common.ResolverEnvOption(&mutation.DynamicTypeResolver{}), library.JSONPatch()},
		})
	}
	extended, err := base.Extend(options...)
	check(err)
	return extended
}

func environments() map[string]*cel.Env {
	plain := admission(false)
	return map[string]*cel.Env{
		"new":    plain.NewExpressionsEnv(),
		"stored": plain.StoredExpressionsEnv(),
		"patch":  admission(true).NewExpressionsEnv(),
	}
}

// inputs is the JSON of the variables: the test reads the same text.
const inputs = `{
"object":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","namespace":"shop","labels":{"app":"web","tier":"front"},"creationTimestamp":"2024-02-29T12:30:45Z","finalizers":["a/b","c/d"]},
 "spec":{"replicas":3,"containers":[{"name":"main","image":"example.com/web:1.2.3","ports":[{"containerPort":80,"protocol":"TCP"},{"name":"metrics","containerPort":9090}],"resources":{"limits":{"cpu":"500m","memory":"128Mi"}}},{"name":"side","image":"busybox","command":["sleep","1"]}],"terminationGracePeriodSeconds":30,"hostNetwork":true,"nodeSelector":{"disk":"ssd"}}},
"oldObject":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","namespace":"shop","labels":{"app":"old"}},"spec":{"containers":[{"name":"main","image":"busybox"}]}},
"params":{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"limits","namespace":"shop"},"data":{"max":"5","prefix":"we"}},
"namespaceObject":{"metadata":{"name":"shop","labels":{"env":"prod"}},"spec":{"finalizers":["kubernetes"]},"status":{"phase":"Active"}},
"request":{"uid":"","kind":{"group":"","version":"v1","kind":"Pod"},"resource":{"group":"","version":"v1","resource":"pods"},"requestKind":{"group":"","version":"v1","kind":"Pod"},"requestResource":{"group":"","version":"v1","resource":"pods"},"name":"web","namespace":"shop","operation":"CREATE","userInfo":{"username":"alice","groups":["dev","system:authenticated"],"extra":{"scopes":["a","b"]}},"dryRun":false}
}`

func activation() map[string]any {
	var held struct {
		Object          corev1.Pod
		OldObject       corev1.Pod
		Params          corev1.ConfigMap
		NamespaceObject corev1.Namespace
		Request         admissionv1.AdmissionRequest
	}
	check(json.Unmarshal([]byte(inputs), &held))
	variables := lazy.NewMapValue(variablesType)
	constant := func(value ref.Val) lazy.GetFieldFunc { return func(*lazy.MapValue) ref.Val { return value } }
	variables.Append("count", constant(types.Int(7)))
	variables.Append("names", constant(types.NewStringList(types.DefaultTypeAdapter, []string{"a", "b"})))
	variables.Append("any", constant(types.NullValue))
	alice := &user.DefaultInfo{Name: "alice", Groups: []string{"dev"}}
	return map[string]any{
		"object":                     common.SchemalessTypedToVal(&held.Object),
		"oldObject":                  common.SchemalessTypedToVal(&held.OldObject),
		"params":                     common.SchemalessTypedToVal(&held.Params),
		"namespaceObject":            common.SchemalessTypedToVal(&held.NamespaceObject),
		"request":                    common.SchemalessTypedToVal(&held.Request),
		"variables":                  variables,
		"authorizer":                 library.NewAuthorizerVal(alice, judge{}),
		"authorizer.requestResource": library.NewResourceAuthorizerVal(alice, judge{}, asked{}),
	}
}

// judge is a fake authorizer: it allows reads, fails on one word, and echoes the request in its reason.
type judge struct{}

func (judge) Authorize(_ context.Context, about authorizer.Attributes) (authorizer.Decision, string, error) {
	fields, _ := about.GetFieldSelector()
	labels, _ := about.GetLabelSelector()
	words := []string{about.GetUser().GetName(), about.GetVerb(), about.GetPath(), about.GetAPIGroup(), about.GetResource(), about.GetSubresource(), about.GetNamespace(), about.GetName(), fmt.Sprint(len(fields)), fmt.Sprint(len(labels))}
	reason := strings.Join(words, "|")
	switch about.GetVerb() {
	case "get":
		return authorizer.DecisionAllow, reason, nil
	case "fail":
		return authorizer.DecisionNoOpinion, reason, fmt.Errorf("no answer")
	}
	return authorizer.DecisionDeny, reason, nil
}

type asked struct{}

func (asked) GetName() string      { return "web" }
func (asked) GetNamespace() string { return "shop" }
func (asked) GetResource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Version: "v1", Resource: "pods"}
}
func (asked) GetSubresource() string { return "" }
