package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"time"
)

// autoscaler is the controller that needs the metrics APIs.
const autoscaler = "horizontal-pod-autoscaler-controller"

// autoscalerPeriod replaces its 15 seconds. It is longer than quiet, since a failing autoscaler writes an Event in each sync.
const autoscalerPeriod = "3s"

// metricsAPIs are the APIServices of the scripted server, each as VERSION.GROUP.
var metricsAPIs = []string{"v1beta1.metrics.k8s.io", "v1beta2.custom.metrics.k8s.io", "v1beta1.external.metrics.k8s.io"}

// scriptedMetrics is an extension server whose responses are ConfigMaps in the namespace of the request: the key `uri` has the
// decoded path and query, `body` the response. An empty body is a 503, and a request without a ConfigMap a 404.
type scriptedMetrics struct {
	admin *client
}

// serveMetrics starts the scripted server, and waits until its APIServices are available.
func serveMetrics(s *servers) (*httptest.Server, error) {
	admin, err := newClient(s, "admin")
	if err != nil {
		return nil, err
	}
	server := httptest.NewTLSServer(scriptedMetrics{admin})
	if err := registerMetrics(admin, server.Listener.Addr().(*net.TCPAddr).Port); err != nil {
		server.Close()
		return nil, err
	}
	return server, nil
}

func registerMetrics(admin *client, port int) error {
	service := step{Method: "POST", Path: "/api/v1/namespaces/kube-system/services",
		Body: `{"metadata":{"name":"metrics"},"spec":{"type":"ExternalName","externalName":"localhost"}}`}
	if err := service.take(nil, admin); err != nil {
		return err
	}
	for _, name := range metricsAPIs {
		version, group, _ := strings.Cut(name, ".")
		create := step{Method: "POST", Path: "/apis/apiregistration.k8s.io/v1/apiservices", Body: fmt.Sprintf(
			`{"metadata":{"name":%q},"spec":{"group":%q,"version":%q,"groupPriorityMinimum":100,"versionPriority":100,`+
				`"insecureSkipTLSVerify":true,"service":{"namespace":"kube-system","name":"metrics","port":%d}}}`, name, group, version, port)}
		if err := create.take(nil, admin); err != nil {
			return err
		}
		for deadline := time.Now().Add(startWait); ; time.Sleep(100 * time.Millisecond) {
			got, err := admin.send(request{Method: "GET", Path: "/apis/" + group + "/" + version})
			if err == nil && got.Status == http.StatusOK {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("the APIService %s does not become available", name)
			}
		}
	}
	return nil
}

func (m scriptedMetrics) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	if len(parts) == 3 && parts[0] == "apis" {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(map[string]any{
			"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": parts[1] + "/" + parts[2], "resources": []any{}})
		return
	}
	uri, err := url.QueryUnescape(r.URL.RequestURI())
	if err != nil || len(parts) < 6 {
		http.NotFound(w, r)
		return
	}
	var scripts struct {
		Items []struct{ Data struct{ URI, Body string } }
	}
	if err := m.admin.get("/api/v1/namespaces/"+parts[4]+"/configmaps", "application/json", &scripts); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	for _, script := range scripts.Items {
		switch {
		case script.Data.URI != uri:
			continue
		case script.Data.Body == "":
			http.Error(w, "service unavailable", http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, script.Data.Body)
		}
		return
	}
	http.NotFound(w, r)
}
