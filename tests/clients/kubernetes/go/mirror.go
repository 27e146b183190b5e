package main

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"strings"
)

const wardle = "/apis/wardle.example.com/v1alpha1"

// The discovery and OpenAPI documents of the mirror, by their paths.
var documents = map[string]string{
	wardle: `{"kind":"APIResourceList","apiVersion":"v1","groupVersion":"wardle.example.com/v1alpha1","resources":[{"name":"flunders",` +
		`"singularName":"flunder","namespaced":true,"kind":"Flunder","shortNames":["fl"],"verbs":["create","delete","get","list","patch"]}]}`,
	"/openapi/v3": `{"paths":{"` + wardle[1:] + `":{"serverRelativeURL":"/openapi/v3` + wardle + `?hash=1"}}}`,
	"/openapi/v3" + wardle: `{"openapi":"3.0.0","paths":{"` + wardle + `/flunders":{"get":{"x-kubernetes-group-version-kind":` + flunder +
		`}}},"components":{"schemas":{"Flunder":{"type":"object","description":"A request.","x-kubernetes-group-version-kind":[` +
		flunder + `]}}}}`,
}

const flunder = `{"group":"wardle.example.com","version":"v1alpha1","kind":"Flunder"}`

// mirror is an extension API server whose one object describes the request for it. It takes the flags of upstream's example.
func mirror(arguments []string) error {
	flags := map[string]string{}
	for _, argument := range arguments {
		name, value, _ := strings.Cut(argument, "=")
		flags[name] = value
	}
	server := http.Server{
		Addr:      "127.0.0.1:" + flags["--secure-port"],
		Handler:   http.HandlerFunc(describe),
		TLSConfig: &tls.Config{ClientAuth: tls.RequireAnyClientCert},
	}
	return server.ListenAndServeTLS(flags["--tls-cert-file"], flags["--tls-private-key-file"])
}

func describe(response http.ResponseWriter, request *http.Request) {
	path := request.URL.Path
	response.Header().Set("Content-Type", "application/json")
	if document, found := documents[path]; found {
		_, _ = io.WriteString(response, document)
		return
	}
	if !strings.HasSuffix(path, "/flunders") && !strings.HasSuffix(path, "/flunders/first") {
		http.NotFound(response, request)
		return
	}
	headers := http.Header{}
	for name, values := range request.Header {
		if strings.HasPrefix(name, "X-Remote-") || strings.HasPrefix(name, "Impersonate-") || name == "Accept" || name == "Content-Type" {
			headers[name] = values
		}
	}
	body, _ := io.ReadAll(request.Body)
	_ = json.NewEncoder(response).Encode(map[string]any{
		"apiVersion": "wardle.example.com/v1alpha1",
		"kind":       "Flunder",
		"metadata":   map[string]string{"name": "first", "namespace": "default"},
		"request":    map[string]any{"method": request.Method, "path": path, "query": request.URL.Query(), "headers": headers, "body": string(body)},
	})
}
