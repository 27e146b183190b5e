// Record prints the decisions of Kubernetes' own RBAC authorizer for generated rules and requests, with their reasons, and the
// results of its escalation check. The tests of keelson-apiserver replay it.
//
//	cd controlplane/apiserver/record/access && go run . ../../tests/recorded/access.jsonl.gz
//
// Each line is one set of rules with its requests. Inputs come from a fixed seed, so that a new version of the packages changes
// only the results.
package main

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/kubernetes/pkg/registry/rbac/validation"
	"k8s.io/kubernetes/plugin/pkg/auth/authorizer/rbac"
)

const (
	policies  = 500
	questions = 200
	grants    = 4
)

// policy is what an API server holds of roles and their bindings.
type policy struct {
	Roles               []*rbacv1.Role               `json:"roles"`
	ClusterRoles        []*rbacv1.ClusterRole        `json:"clusterRoles"`
	RoleBindings        []*rbacv1.RoleBinding        `json:"roleBindings"`
	ClusterRoleBindings []*rbacv1.ClusterRoleBinding `json:"clusterRoleBindings"`
}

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
	// Answer: the reason, after a + where it is allowed.
	Answer string `json:"="`
}

type grant struct {
	User      string              `json:"u"`
	Groups    []string            `json:"g,omitempty"`
	Namespace string              `json:"ns,omitempty"`
	Rules     []rbacv1.PolicyRule `json:"rules"`
	// Answer: why not; empty where it is allowed.
	Answer string `json:"="`
}

func main() {
	file, err := os.Create(os.Args[1])
	check(err)
	packed, err := gzip.NewWriterLevel(file, gzip.BestCompression)
	check(err)
	encoder := json.NewEncoder(packed)
	encoder.SetEscapeHTML(false)
	random := rand.New(rand.NewSource(1))
	for range policies {
		check(encoder.Encode(record(random)))
	}
	check(packed.Close())
	check(file.Close())
}

func record(random *rand.Rand) map[string]any {
	p := generate(random)
	resolver := validation.NewDefaultRuleResolver(p, p, p, p)
	judge := rbac.New(p, p, p, p)
	var asked []question
	for range questions {
		q := ask(random)
		who := &user.DefaultInfo{Name: q.User, Groups: q.Groups}
		decision, reason, err := judge.Authorize(context.Background(), authorizer.AttributesRecord{
			User: who, Verb: q.Verb, Namespace: q.Namespace, APIGroup: q.Group, APIVersion: "v1", Resource: q.Resource,
			Subresource: q.Below, Name: q.Name, ResourceRequest: q.Path == "", Path: q.Path,
		})
		check(err)
		q.Answer = reason
		if decision == authorizer.DecisionAllow {
			q.Answer = "+" + reason
		}
		asked = append(asked, q)
	}
	var granted []grant
	for range grants {
		g := grant{User: pick(random, users...), Groups: some(random, groups...), Namespace: pick(random, "", "a", "b")}
		// Often a rule that somebody has, or a part of it.
		if held := pick(random, p.ClusterRoles...).Rules; random.Intn(4) > 0 {
			g.Rules = append(g.Rules, pick(random, held...))
		} else {
			g.Rules = append(g.Rules, rule(random, g.Namespace == ""), rule(random, false))
		}
		ctx := request.WithUser(context.Background(), &user.DefaultInfo{Name: g.User, Groups: g.Groups})
		if err := validation.ConfirmNoEscalation(request.WithNamespace(ctx, g.Namespace), resolver, g.Rules); err != nil {
			g.Answer = err.Error()
		}
		granted = append(granted, g)
	}
	return map[string]any{"policy": p, "questions": asked, "grants": granted}
}

var (
	users  = []string{"jane", "joe", "system:serviceaccount:a:robot", "system:serviceaccount:b:robot", "system:serviceaccount:a:x:robot"}
	groups = []string{"dev", "ops", "system:serviceaccounts", "system:serviceaccounts:a", "system:authenticated"}
	verbs  = []string{"get", "list", "create", "update", "escalate"}
	apis   = []string{"", "apps", "batch"}
	things = []string{"pods", "deployments", "secrets"}
	parts  = []string{"scale", "status", "log"}
	names  = []string{"one", "two"}
	paths  = []string{"/healthz", "/healthz/ping", "/api", "/api/", "/api/v1", "/apis", "/", "*"}
)

func ask(random *rand.Rand) question {
	q := question{User: pick(random, users...), Groups: some(random, groups...), Verb: pick(random, append(verbs, "*")...)}
	if random.Intn(5) == 0 {
		q.Path = pick(random, paths...)
		return q
	}
	q.Namespace = pick(random, "", "a", "a", "b")
	q.Group = pick(random, apis...)
	q.Resource = pick(random, append(things, "*")...)
	if random.Intn(3) == 0 {
		q.Below = pick(random, parts...)
	}
	if random.Intn(2) == 0 {
		q.Name = pick(random, names...)
	}
	return q
}

func rule(random *rand.Rand, cluster bool) rbacv1.PolicyRule {
	r := rbacv1.PolicyRule{Verbs: more(random, verbs...)}
	if cluster && random.Intn(4) == 0 {
		r.NonResourceURLs = some(random, append(paths, "/api*", "/api/*", "/healthz/*", "/a*i", "/**")...)
		return r
	}
	r.APIGroups = more(random, apis...)
	for range 1 + random.Intn(3) {
		thing := pick(random, append(things, "*")...)
		if random.Intn(3) == 0 {
			thing += "/" + pick(random, append(parts, "*")...)
		}
		r.Resources = append(r.Resources, thing)
	}
	if random.Intn(5) == 0 {
		r.ResourceNames = some(random, append(names, "")...)
	}
	return r
}

func rules(random *rand.Rand, cluster bool) []rbacv1.PolicyRule {
	var made []rbacv1.PolicyRule
	for range 1 + random.Intn(4) {
		made = append(made, rule(random, cluster))
	}
	return made
}

func subjects(random *rand.Rand) []rbacv1.Subject {
	var made []rbacv1.Subject
	for range 2 + random.Intn(5) {
		switch random.Intn(3) {
		case 0:
			made = append(made, rbacv1.Subject{Kind: "User", APIGroup: rbacv1.GroupName, Name: pick(random, users...)})
		case 1:
			made = append(made, rbacv1.Subject{Kind: "Group", APIGroup: rbacv1.GroupName, Name: pick(random, groups...)})
		default:
			made = append(made, rbacv1.Subject{Kind: "ServiceAccount", Name: pick(random, "robot", "x:robot"), Namespace: pick(random, "", "a", "b")})
		}
	}
	return made
}

// generate makes a policy. Names rise, since an API server has no order of its own and ours is that of the names.
func generate(random *rand.Rand) *policy {
	p := &policy{}
	for i := range 2 + random.Intn(2) {
		p.ClusterRoles = append(p.ClusterRoles, &rbacv1.ClusterRole{ObjectMeta: meta("", i), Rules: rules(random, true)})
	}
	for i := range random.Intn(4) {
		p.Roles = append(p.Roles, &rbacv1.Role{ObjectMeta: meta(pick(random, "a", "b"), i), Rules: rules(random, false)})
	}
	for i := range random.Intn(4) {
		p.ClusterRoleBindings = append(p.ClusterRoleBindings, &rbacv1.ClusterRoleBinding{
			ObjectMeta: meta("", i), Subjects: subjects(random), RoleRef: reference(random, "ClusterRole"),
		})
	}
	for i := range random.Intn(4) {
		p.RoleBindings = append(p.RoleBindings, &rbacv1.RoleBinding{
			ObjectMeta: meta(pick(random, "a", "b"), i), Subjects: subjects(random),
			RoleRef: reference(random, pick(random, "Role", "ClusterRole")),
		})
	}
	return p
}

func meta(namespace string, i int) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: fmt.Sprintf("n%d", i)}
}

func reference(random *rand.Rand, kind string) rbacv1.RoleRef {
	return rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: kind, Name: fmt.Sprintf("n%d", random.Intn(3))}
}

// The errors of the four below are those of the informers' listers.

func (p *policy) GetRole(_ context.Context, namespace, name string) (*rbacv1.Role, error) {
	for _, role := range p.Roles {
		if role.Namespace == namespace && role.Name == name {
			return role, nil
		}
	}
	return nil, apierrors.NewNotFound(rbacv1.Resource("role"), name)
}

func (p *policy) GetClusterRole(_ context.Context, name string) (*rbacv1.ClusterRole, error) {
	for _, role := range p.ClusterRoles {
		if role.Name == name {
			return role, nil
		}
	}
	return nil, apierrors.NewNotFound(rbacv1.Resource("clusterrole"), name)
}

func (p *policy) ListRoleBindings(_ context.Context, namespace string) ([]*rbacv1.RoleBinding, error) {
	var found []*rbacv1.RoleBinding
	for _, binding := range p.RoleBindings {
		if binding.Namespace == namespace {
			found = append(found, binding)
		}
	}
	return found, nil
}

func (p *policy) ListClusterRoleBindings(context.Context) ([]*rbacv1.ClusterRoleBinding, error) {
	return p.ClusterRoleBindings, nil
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.Intn(len(from))] }

// some picks up to two.
func some[T comparable](random *rand.Rand, from ...T) []T {
	var picked []T
	for range random.Intn(3) {
		if one := pick(random, from...); len(picked) == 0 || picked[0] != one {
			picked = append(picked, one)
		}
	}
	return picked
}

// more picks at least one, and often everything there is.
func more(random *rand.Rand, from ...string) []string {
	if random.Intn(3) == 0 {
		return []string{"*"}
	}
	return append(some(random, from...), pick(random, from...))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
