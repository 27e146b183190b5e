// Expressions records how Kubernetes' own code handles CEL in authentication and authorization configurations: which files it
// rejects and with which messages, how claims map to users, and which requests match a webhook. The tests of keelson-apiserver
// replay it.
//
//	cd controlplane/apiserver/record/access && go run ./expressions ../../tests/recorded/expressions.json
package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"os"
	"strings"

	authorization "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/pkg/apis/apiserver/install"
	"k8s.io/apiserver/pkg/apis/apiserver/validation"
	authenticationcel "k8s.io/apiserver/pkg/authentication/cel"
	authorizationcel "k8s.io/apiserver/pkg/authorization/cel"
	"k8s.io/apiserver/plugin/pkg/authenticator/token/oidc"
)

const issuer = "https://issuer.example"

// claimed are the claims of a token, and whom they speak for.
type claimed struct {
	Claims json.RawMessage     `json:"claims"`
	User   string              `json:"user"`
	UID    string              `json:"uid"`
	Groups []string            `json:"groups"`
	Extra  map[string][]string `json:"extra"`
	Error  string              `json:"error"`
}

// believed is what is said of an issuer in a file.
type believed struct {
	// JWT is what stands in the file beside the issuer.
	JWT json.RawMessage `json:"jwt"`
	// Refused tells why the file is not taken; then nobody is asked anything.
	Refused string    `json:"refused"`
	Tokens  []claimed `json:"tokens"`
}

type asked struct {
	Spec json.RawMessage `json:"spec"`
	// Matches tells whether the webhook is asked.
	Matches bool   `json:"matches"`
	Error   string `json:"error"`
}

// conditioned is a webhook with conditions.
type conditioned struct {
	Conditions []string `json:"conditions"`
	Refused    string   `json:"refused"`
	Requests   []asked  `json:"requests"`
}

// believing takes what a token says for true.
type believing struct{}

func (believing) VerifySignature(_ context.Context, token string) ([]byte, error) {
	return base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
}

func main() {
	scheme := runtime.NewScheme()
	install.Install(scheme)
	decoder := serializer.NewCodecFactory(scheme, serializer.EnableStrict).UniversalDecoder()
	var issuers []believed
	for _, jwt := range append(wrong, right...) {
		issuers = append(issuers, believe(decoder, jwt))
	}
	var hooks []conditioned
	for _, conditions := range matching {
		hooks = append(hooks, condition(decoder, conditions))
	}
	text, err := json.MarshalIndent(map[string]any{"issuers": issuers, "webhooks": hooks}, "", " ")
	check(err)
	check(os.WriteFile(os.Args[1], append(text, '\n'), 0o644))
}

func believe(decoder runtime.Decoder, jwt string) believed {
	one := believed{JWT: json.RawMessage(jwt)}
	file := `{"apiVersion":"apiserver.config.k8s.io/v1","kind":"AuthenticationConfiguration","jwt":[{"issuer":{"url":"` +
		issuer + `","audiences":["here"]},` + strings.TrimPrefix(jwt, "{") + `]}`
	found := &apiserver.AuthenticationConfiguration{}
	check(runtime.DecodeInto(decoder, []byte(file), found))
	if errs := validation.ValidateAuthenticationConfiguration(authenticationcel.NewDefaultCompiler(), found, nil); len(errs) > 0 {
		one.Refused = errs.ToAggregate().Error()
		return one
	}
	made, err := oidc.New(context.Background(), oidc.Options{JWTAuthenticator: found.JWT[0], KeySet: believing{}, SupportedSigningAlgs: []string{"RS256"}})
	check(err)
	for _, claims := range tokens {
		encode := base64.RawURLEncoding.EncodeToString
		all := `{"iss":"` + issuer + `","aud":"here","exp":4102444800,` + strings.TrimPrefix(claims, "{")
		token := encode([]byte(`{"alg":"RS256"}`)) + "." + encode([]byte(all)) + "." + encode([]byte("signed"))
		said := claimed{Claims: json.RawMessage(all)}
		response, _, err := made.AuthenticateToken(context.Background(), token)
		if err != nil {
			said.Error = err.Error()
		} else {
			said.User, said.UID, said.Groups, said.Extra = response.User.GetName(), response.User.GetUID(), response.User.GetGroups(), response.User.GetExtra()
		}
		one.Tokens = append(one.Tokens, said)
	}
	return one
}

func condition(decoder runtime.Decoder, conditions []string) conditioned {
	one := conditioned{Conditions: conditions}
	var expressions []map[string]string
	for _, expression := range conditions {
		expressions = append(expressions, map[string]string{"expression": expression})
	}
	text, err := json.Marshal(expressions)
	check(err)
	file := `{"apiVersion":"apiserver.config.k8s.io/v1","kind":"AuthorizationConfiguration","authorizers":[{"type":"Webhook",` +
		`"name":"other","webhook":{"timeout":"3s","subjectAccessReviewVersion":"v1","matchConditionSubjectAccessReviewVersion":"v1",` +
		`"failurePolicy":"Deny","connectionInfo":{"type":"KubeConfigFile","kubeConfigFile":"/dev/null"},"matchConditions":` + string(text) + `}}]}`
	found := &apiserver.AuthorizationConfiguration{}
	check(runtime.DecodeInto(decoder, []byte(file), found))
	// The file of the webhook is none here, and told as the first.
	kinds := sets.New("Webhook")
	var kept []string
	for _, err := range validation.ValidateAuthorizationConfiguration(authorizationcel.NewDefaultCompiler(), nil, found, kinds, kinds) {
		if !strings.Contains(err.Field, "kubeConfigFile") {
			kept = append(kept, err.Error())
		}
	}
	if len(kept) > 0 {
		one.Refused = strings.Join(kept, ", ")
		if len(kept) > 1 {
			one.Refused = "[" + one.Refused + "]"
		}
		return one
	}
	matcher, errs := validation.ValidateAndCompileMatchConditions(authorizationcel.NewDefaultCompiler(), found.Authorizers[0].Webhook.MatchConditions)
	check(errs.ToAggregate())
	for _, spec := range requests {
		review := &authorization.SubjectAccessReview{}
		check(json.Unmarshal([]byte(spec), &review.Spec))
		matches, err := matcher.Eval(context.Background(), review)
		said := asked{Spec: json.RawMessage(spec), Matches: matches}
		if err != nil {
			said.Error = err.Error()
		}
		one.Requests = append(one.Requests, said)
	}
	return one
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
