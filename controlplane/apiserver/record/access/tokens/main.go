// Tokens records the results of Kubernetes' own OIDC authenticator for tokens of every signing algorithm and for invalid ones,
// under several configurations. The tests of keelson-apiserver replay it.
//
//	cd controlplane/apiserver/record/access && go run ./tokens ../../tests/recorded/tokens.json
//
// Keys are generated for each recording, so all tokens differ then; the results must not.
package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"maps"
	"os"

	"gopkg.in/go-jose/go-jose.v2"
	"k8s.io/apiserver/pkg/apis/apiserver"
	"k8s.io/apiserver/plugin/pkg/authenticator/token/oidc"
)

const issuer = "https://issuer.example"

// settings are what an API server is told of the issuer.
type settings struct {
	Audiences      []string          `json:"audiences"`
	Algorithms     []string          `json:"algorithms"`
	Username       string            `json:"username"`
	UsernamePrefix string            `json:"usernamePrefix"`
	Groups         string            `json:"groups"`
	GroupsPrefix   string            `json:"groupsPrefix"`
	UID            string            `json:"uid"`
	Required       map[string]string `json:"required"`
}

type answer struct {
	Name  string `json:"name"`
	Token string `json:"token"`
	// Known tells whether the token is one of the issuer's, and good.
	Known  bool                `json:"known"`
	User   string              `json:"user"`
	UID    string              `json:"uid"`
	Groups []string            `json:"groups"`
	Extra  map[string][]string `json:"extra"`
	Error  string              `json:"error"`
}

type configuration struct {
	Settings settings `json:"settings"`
	Answers  []answer `json:"answers"`
}

// keySet verifies as go-oidc does with keys that it has fetched.
type keySet struct{ keys []jose.JSONWebKey }

func (s keySet) VerifySignature(_ context.Context, token string) ([]byte, error) {
	signed, err := jose.ParseSigned(token)
	if err != nil {
		return nil, err
	}
	id := signed.Signatures[0].Header.KeyID
	for _, key := range s.keys {
		if id == "" || id == key.KeyID {
			if payload, err := signed.Verify(key); err == nil {
				return payload, nil
			}
		}
	}
	return nil, errors.New("failed to verify id token signature")
}

type signer struct {
	algorithm jose.SignatureAlgorithm
	id        string
	key       crypto.Signer
}

func (s signer) sign(claims map[string]any) string {
	options := (&jose.SignerOptions{}).WithHeader("kid", s.id)
	if s.id == "" {
		options = nil
	}
	with, err := jose.NewSigner(jose.SigningKey{Algorithm: s.algorithm, Key: s.key}, options)
	check(err)
	text, err := json.Marshal(claims)
	check(err)
	signed, err := with.Sign(text)
	check(err)
	token, err := signed.CompactSerialize()
	check(err)
	return token
}

func main() {
	strong, err := rsa.GenerateKey(rand.Reader, 2048)
	check(err)
	var published []jose.JSONWebKey
	publish := func(id string, key crypto.Signer) {
		published = append(published, jose.JSONWebKey{KeyID: id, Key: key.Public(), Use: "sig"})
	}
	curve := func(curve elliptic.Curve) *ecdsa.PrivateKey {
		key, err := ecdsa.GenerateKey(curve, rand.Reader)
		check(err)
		return key
	}
	small, middle, large, stranger := curve(elliptic.P256()), curve(elliptic.P384()), curve(elliptic.P521()), curve(elliptic.P256())
	publish("rsa", strong)
	publish("p256", small)
	publish("p384", middle)
	publish("p521", large)
	signers := []signer{
		{jose.RS256, "rsa", strong}, {jose.RS384, "rsa", strong}, {jose.RS512, "rsa", strong},
		{jose.PS256, "rsa", strong}, {jose.PS384, "rsa", strong}, {jose.PS512, "rsa", strong},
		{jose.ES256, "p256", small}, {jose.ES384, "p384", middle}, {jose.ES512, "p521", large},
		{jose.ES256, "", small},
	}
	usual := map[string]any{"iss": issuer, "aud": "here", "exp": 4102444800, "sub": "jane", "email": "jane@x.example", "groups": []string{"a", "b"}, "jti": "7"}
	with := func(changes map[string]any) map[string]any {
		claims := maps.Clone(usual)
		for name, value := range changes {
			claims[name] = value
			if value == "-" {
				delete(claims, name)
			}
		}
		return claims
	}
	tokens := map[string]string{}
	var order []string
	add := func(name, token string) {
		tokens[name] = token
		order = append(order, name)
	}
	for _, one := range signers {
		add("signed by "+string(one.algorithm)+" "+one.id, one.sign(usual))
	}
	add("signed by a stranger", signer{jose.ES256, "p256", stranger}.sign(usual))
	add("signed by an unknown key", signer{jose.ES256, "other", stranger}.sign(usual))
	plain := signers[0]
	changed := plain.sign(usual)
	add("changed", changed[:len(changed)-8]+"AAAAAAAA")
	add("no token", "hello")
	add("no claims", "a.b.c")
	for _, one := range []struct {
		name    string
		changes map[string]any
	}{
		{"of another issuer", map[string]any{"iss": "https://other.example"}},
		{"without an issuer", map[string]any{"iss": "-"}},
		{"for another", map[string]any{"aud": "there"}},
		{"for several", map[string]any{"aud": []string{"there", "here"}}},
		{"for nobody", map[string]any{"aud": "-"}},
		{"expired", map[string]any{"exp": 1000000000}},
		{"without an end", map[string]any{"exp": "-"}},
		{"begun", map[string]any{"nbf": 1000000000}},
		{"with a verified address", map[string]any{"email_verified": true}},
		{"with an address that is not verified", map[string]any{"email_verified": false}},
		{"with a word in the place of that", map[string]any{"email_verified": "true"}},
		{"without a name", map[string]any{"sub": "-", "email": "-"}},
		{"with a number as the name", map[string]any{"sub": 7, "email": 7}},
		{"with one group", map[string]any{"groups": "a"}},
		{"without groups", map[string]any{"groups": "-"}},
		{"with numbers as groups", map[string]any{"groups": []int{1}}},
		{"with an object as groups", map[string]any{"groups": map[string]string{}}},
		{"without an id", map[string]any{"jti": "-"}},
		{"of another domain", map[string]any{"hd": "y"}},
		{"of the domain", map[string]any{"hd": "x"}},
		{"with a number as the domain", map[string]any{"hd": 1}},
	} {
		add(one.name, plain.sign(with(one.changes)))
	}
	var all []string
	all = append(all, oidc.AllValidSigningAlgorithms()...)
	configurations := []configuration{
		{Settings: settings{Audiences: []string{"here"}, Algorithms: all, Username: "sub", UsernamePrefix: "x:", Groups: "groups", GroupsPrefix: "g:"}},
		{Settings: settings{Audiences: []string{"here", "elsewhere"}, Algorithms: []string{"RS256"}, Username: "email", UID: "jti"}},
		{Settings: settings{Audiences: []string{"here"}, Algorithms: []string{"RS256"}, Username: "sub", Required: map[string]string{"hd": "x"}}},
	}
	for i := range configurations {
		one := &configurations[i]
		judge := authenticator(one.Settings, published)
		for _, name := range order {
			one.Answers = append(one.Answers, ask(judge, name, tokens[name]))
		}
	}
	text, err := json.MarshalIndent(map[string]any{"keys": jose.JSONWebKeySet{Keys: published}, "configurations": configurations}, "", " ")
	check(err)
	check(os.WriteFile(os.Args[1], append(text, '\n'), 0o644))
}

func authenticator(s settings, keys []jose.JSONWebKey) oidc.AuthenticatorTokenWithHealthCheck {
	claims := apiserver.ClaimMappings{
		Username: apiserver.PrefixedClaimOrExpression{Claim: s.Username, Prefix: &s.UsernamePrefix},
		UID:      apiserver.ClaimOrExpression{Claim: s.UID},
	}
	if s.Groups != "" {
		claims.Groups = apiserver.PrefixedClaimOrExpression{Claim: s.Groups, Prefix: &s.GroupsPrefix}
	}
	from := apiserver.JWTAuthenticator{Issuer: apiserver.Issuer{URL: issuer, Audiences: s.Audiences}, ClaimMappings: claims}
	if len(s.Audiences) > 1 {
		from.Issuer.AudienceMatchPolicy = apiserver.AudienceMatchPolicyMatchAny
	}
	for claim, value := range s.Required {
		from.ClaimValidationRules = append(from.ClaimValidationRules, apiserver.ClaimValidationRule{Claim: claim, RequiredValue: value})
	}
	made, err := oidc.New(context.Background(), oidc.Options{JWTAuthenticator: from, KeySet: keySet{keys}, SupportedSigningAlgs: s.Algorithms})
	check(err)
	return made
}

func ask(judge oidc.AuthenticatorTokenWithHealthCheck, name, token string) answer {
	found, known, err := judge.AuthenticateToken(context.Background(), token)
	one := answer{Name: name, Token: token, Known: known}
	if err != nil {
		one.Error = err.Error()
	}
	if known {
		one.User, one.UID, one.Groups, one.Extra = found.User.GetName(), found.User.GetUID(), found.User.GetGroups(), found.User.GetExtra()
	}
	return one
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
