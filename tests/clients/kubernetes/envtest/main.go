// Test suites of operators, as kubebuilder's tutorials write them, on envtest as it is.
//
// Three small projects: CronJobs that become Jobs (the tutorial "Building CronJob"), once those
// of Kubernetes and once a kind of the project's own, which envtest installs; and a cache that becomes a Deployment ("Getting
// started"; its object is a ConfigMap). KUBEBUILDER_ASSETS names the folder of the server programs.
// Nothing here knows whose programs these are; each environment has processes of its own.
//
// It prints a line of JSON: milliseconds until the environments stood and until all was done, and the memory of each process.
//
//	envtest COUNT
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-logr/logr"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes/scheme"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/yaml"

	"keelson.test/clients/kubernetes/envtest/tutorial"
)

const (
	// patience is how long a suite may take, on a machine with other work.
	patience = 10 * time.Minute
	// starting is how many environments start at once: envtest waits five seconds for the first object of each, which no option prolongs.
	starting = 4
)

type report struct {
	Ready int64 `json:"ready_ms"`
	Done  int64 `json:"done_ms"`
	// Memory is what each process holds, by the name it was started with.
	Memory map[string][]int `json:"memory_kib"`
}

func main() {
	log.SetFlags(0)
	ctrl.SetLogger(logr.Discard())
	count := 1
	if len(os.Args) > 1 {
		count, _ = strconv.Atoi(os.Args[1])
	}
	definition := &apiextensionsv1.CustomResourceDefinition{}
	if err := yaml.UnmarshalStrict(tutorial.Definition, definition); err != nil {
		log.Fatal(err)
	}
	if err := tutorial.AddToScheme(scheme.Scheme); err != nil {
		log.Fatal(err)
	}
	began := time.Now()
	environments := make([]*envtest.Environment, count)
	ready, memory := int64(0), map[string][]int{}
	turns := make(chan struct{}, starting)
	err := each(count, func(i int) error {
		turns <- struct{}{}
		defer func() { <-turns }()
		environments[i] = &envtest.Environment{
			CRDs: []*apiextensionsv1.CustomResourceDefinition{definition.DeepCopy()}, ErrorIfCRDPathMissing: true,
			CRDInstallOptions:        envtest.CRDInstallOptions{MaxTime: patience},
			ControlPlaneStartTimeout: patience, ControlPlaneStopTimeout: patience,
			AttachControlPlaneOutput: os.Getenv("ENVTEST_OUTPUT") != "",
		}
		_, err := environments[i].Start()
		return err
	})
	if err == nil {
		ready = time.Since(began).Milliseconds()
		err = each(count, func(i int) error { return suite(environments[i]) })
		memory = held()
	}
	done := time.Since(began).Milliseconds()
	// Whatever went wrong, nothing outlives this program.
	err = errors.Join(err, each(count, func(i int) error { return environments[i].Stop() }))
	if err != nil {
		log.Fatal(err)
	}
	_ = json.NewEncoder(os.Stdout).Encode(report{Ready: ready, Done: done, Memory: memory})
}

// each does something count times at once.
func each(count int, do func(int) error) error {
	failures := make([]error, count)
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() {
			if err := do(i); err != nil {
				failures[i] = fmt.Errorf("environment %d: %w", i, err)
			}
		})
	}
	all.Wait()
	return errors.Join(failures...)
}

// suite runs all projects in one manager, as an operator with three controllers has them.
func suite(environment *envtest.Environment) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	skip := true
	manager, err := ctrl.NewManager(environment.Config, ctrl.Options{
		Scheme:  scheme.Scheme,
		Metrics: metricsserver.Options{BindAddress: "0"},
		// Several suites run in this process.
		Controller: config.Controller{SkipNameValidation: &skip, CacheSyncTimeout: patience},
	})
	if err != nil {
		return err
	}
	projects := []func(ctrl.Manager) (func(context.Context, client.Client) error, error){cronJobs, caches, tutorials}
	checks := make([]func(context.Context, client.Client) error, len(projects))
	for i, project := range projects {
		if checks[i], err = project(manager); err != nil {
			return err
		}
	}
	ended := make(chan error, 1)
	running, stop := context.WithCancel(ctx)
	go func() { ended <- manager.Start(running) }()
	defer func() { stop(); <-ended }()
	// Tests look past the manager's cache, as the tutorials' do.
	direct, err := client.New(environment.Config, client.Options{Scheme: scheme.Scheme})
	if err != nil {
		return err
	}
	for _, check := range checks {
		if err := check(ctx, direct); err != nil {
			return err
		}
	}
	return nil
}

// eventually asks until an answer is right. A server that was held up is asked again.
func eventually(ctx context.Context, what string, is func() (bool, error)) error {
	for {
		done, err := is()
		isLate := apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) || apierrors.IsServiceUnavailable(err)
		if !isLate && (err != nil || done) {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("never: %s", what)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// held reads the memory of all children, in KiB.
func held() map[string][]int {
	memory := map[string][]int{}
	statuses, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, path := range statuses {
		text, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		fields := map[string]string{}
		for _, line := range strings.Split(string(text), "\n") {
			if name, value, found := strings.Cut(line, ":"); found {
				fields[name] = strings.TrimSpace(value)
			}
		}
		if fields["PPid"] != strconv.Itoa(os.Getpid()) {
			continue
		}
		command, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "cmdline"))
		name := filepath.Base(strings.Split(string(command), "\x00")[0])
		kib, _ := strconv.Atoi(strings.TrimSuffix(fields["VmRSS"], " kB"))
		memory[name] = append(memory[name], kib)
	}
	return memory
}
