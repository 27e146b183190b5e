// Encryption records values encrypted by upstream's providers, and upstream's validation of configurations.
//
//	go run . > ../../tests/recorded/encryption.jsonl
//
// Keys and values are made up here. Each line holds one configuration and all of upstream's results for it. The KMS plugin is a
// fake in this program: it "encrypts" a seed by reversing it.
package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/klog/v2"
	kms "k8s.io/kms/apis/v2"
)

type line struct {
	Configuration string   `json:"configuration"`
	Error         string   `json:"error,omitempty"`
	Sealed        []sealed `json:"sealed,omitempty"`
}

type sealed struct {
	Resource string `json:"resource"`
	Key      string `json:"key"`
	Value    string `json:"value"`
	Stored   []byte `json:"stored"`
}

// A key of so many bytes, each of them `start` and what follows.
func key(name string, start byte, size int) string {
	secret := make([]byte, size)
	for at := range secret {
		secret[at] = start + byte(at)
	}
	return fmt.Sprintf("{name: %s, secret: %s}", name, base64.StdEncoding.EncodeToString(secret))
}

func configuration(entries ...string) string {
	return "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n" + strings.Join(entries, "")
}

func entry(resources string, providers ...string) string {
	text := "- resources: [" + resources + "]\n  providers:\n"
	for _, provider := range providers {
		text += "  - " + provider + "\n"
	}
	return text
}

func keys(provider string, keys ...string) string {
	return provider + ": {keys: [" + strings.Join(keys, ", ") + "]}"
}

type plugin struct {
	kms.UnimplementedKeyManagementServiceServer
}

func turned(text []byte) []byte {
	text = slices.Clone(text)
	slices.Reverse(text)
	return text
}

func (plugin) Status(context.Context, *kms.StatusRequest) (*kms.StatusResponse, error) {
	return &kms.StatusResponse{Version: "v2", Healthz: "ok", KeyId: "one"}, nil
}

func (plugin) Encrypt(_ context.Context, request *kms.EncryptRequest) (*kms.EncryptResponse, error) {
	annotations := map[string][]byte{"turned.example.com": []byte("yes")}
	return &kms.EncryptResponse{Ciphertext: turned(request.Plaintext), KeyId: "one", Annotations: annotations}, nil
}

func (plugin) Decrypt(_ context.Context, request *kms.DecryptRequest) (*kms.DecryptResponse, error) {
	return &kms.DecryptResponse{Plaintext: turned(request.Ciphertext)}, nil
}

func main() {
	log.SetFlags(0)
	klog.SetOutput(io.Discard)
	klog.LogToStderr(false)
	folder, err := os.MkdirTemp("", "")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(folder)
	socket := filepath.Join(folder, "kms.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer()
	kms.RegisterKeyManagementServiceServer(server, plugin{})
	go server.Serve(listener)
	service := func(name, more string) string {
		return fmt.Sprintf("kms: {apiVersion: v2, name: %s, endpoint: 'unix://%s'%s}", name, socket, more)
	}
	one, two := key("one", 1, 32), key("two", 2, 32)
	configurations := []string{
		configuration(entry("secrets", keys("aesgcm", one, two), "identity: {}")),
		configuration(entry("secrets", keys("aesgcm", key("short", 3, 16)))),
		configuration(entry("secrets", keys("aesgcm", key("middle", 3, 24)))),
		configuration(entry("secrets", keys("aescbc", one))),
		configuration(entry("secrets", keys("aescbc", key("short", 3, 16)))),
		configuration(entry("secrets", keys("aescbc", key("middle", 3, 24)))),
		configuration(entry("secrets", keys("secretbox", two, one))),
		configuration(entry("secrets", "identity: {}", keys("secretbox", two))),
		configuration(entry("secrets", service("turner", ""))),
		configuration(entry("configmaps, secrets", keys("aesgcm", one)), entry("'*.apps'", keys("secretbox", two))),
		configuration(entry("events", "identity: {}"), entry("'*.*'", keys("secretbox", one))),
		configuration(entry("'*.'", keys("secretbox", one)), entry("things.example.com", keys("secretbox", two))),
		configuration(entry("secrets", keys("aesgcm", one)), entry("secrets", keys("secretbox", two))),
		// What is refused.
		configuration(),
		configuration(entry("")),
		configuration(entry("secrets")),
		configuration(entry("secrets", keys("aesgcm"))),
		configuration(entry("secrets", keys("aesgcm", key("a", 1, 15)))),
		configuration(entry("secrets", keys("aescbc", key("a", 1, 33)))),
		configuration(entry("secrets", keys("secretbox", key("a", 1, 16)))),
		configuration(entry("secrets", keys("secretbox", "{name: a, secret: '%'}"))),
		configuration(entry("secrets", keys("secretbox", "{secret: ''}"))),
		configuration(entry("secrets", "{}")),
		configuration(entry("secrets, secrets", "identity: {}")),
		configuration(entry("secrets, '*.'", "identity: {}")),
		configuration(entry("'*.*', pods", "identity: {}")),
		configuration(entry("'*'", "identity: {}")),
		configuration(entry("Secrets", "identity: {}")),
		configuration(entry("apiserveripinfo", "identity: {}")),
		configuration(entry("events.events.k8s.io", "identity: {}")),
		configuration(entry("ingresses.extensions", "identity: {}")),
		configuration(entry("'pods.*'", "identity: {}")),
		configuration(entry("'*.'", "identity: {}"), entry("secrets", "identity: {}")),
		configuration(entry("'*.*'", "identity: {}"), entry("deployments.apps", "identity: {}")),
		configuration(entry("secrets", service("a:b", ""))),
		configuration(entry("secrets", service("''", ""))),
		configuration(entry("secrets", service("a", ""), service("a", ""))),
		configuration(entry("secrets", service("a", ", cachesize: 5"))),
		configuration(entry("secrets", service("a", ", timeout: 0s"))),
		configuration(entry("secrets", "kms: {apiVersion: v2, name: a}")),
		configuration(entry("secrets", "kms: {apiVersion: v2, name: a, endpoint: 'http://127.0.0.1:1'}")),
		configuration(entry("secrets", "kms: {apiVersion: v3, name: a, endpoint: 'unix:///a'}")),
	}
	out := json.NewEncoder(os.Stdout)
	out.SetEscapeHTML(false)
	for at, text := range configurations {
		path := filepath.Join(folder, fmt.Sprint(at))
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			log.Fatal(err)
		}
		found := made(path)
		found.Configuration = strings.ReplaceAll(text, socket, "/run/kms.sock")
		found.Error = strings.ReplaceAll(found.Error, socket, "/run/kms.sock")
		if err := out.Encode(found); err != nil {
			log.Fatal(err)
		}
	}
}

func made(path string) line {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	found, err := encryptionconfig.LoadEncryptionConfig(ctx, path, false, "here")
	if err != nil {
		return line{Error: err.Error()}
	}
	transformers := encryptionconfig.StaticTransformers(found.Transformers)
	var all []sealed
	places := [][2]string{
		{"secrets", "/registry/secrets/default/a"},
		{"configmaps", "/registry/configmaps/default/a"},
		{"events", "/registry/events/default/a"},
		{"deployments.apps", "/registry/deployments/default/a"},
		{"customresourcedefinitions.apiextensions.k8s.io", "/registry/apiextensions.k8s.io/customresourcedefinitions/a"},
		{"things.example.com", "/registry/example.com/things/default/a"},
		{"pods", "/registry/pods/default/a"},
		{"nodes", "/registry/minions/a"},
	}
	for _, place := range places {
		transformer := transformers.TransformerForResource(schema.ParseGroupResource(place[0]))
		for _, text := range []string{"", "sixteen letters.", "k8s\x00" + strings.Repeat("seventeen letters", 20)} {
			stored, err := transformer.TransformToStorage(ctx, []byte(text), value.DefaultContext(place[1]))
			if err != nil {
				log.Fatalf("%s: %v", place[0], err)
			}
			if bytes.Equal(stored, []byte(text)) {
				// One is enough to say that it is kept as it is.
				if text != "" {
					continue
				}
			}
			all = append(all, sealed{Resource: place[0], Key: place[1], Value: text, Stored: stored})
		}
	}
	return line{Sealed: all}
}
