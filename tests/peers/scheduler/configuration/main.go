// Command configuration says what the pinned Kubernetes release makes of KubeSchedulerConfiguration files.
//
// Standard input is a list of cases: a line "=== NAME", then the text of a file. Each is answered by a line of JSON (type answer).
// A file goes the way it goes in kube-scheduler: decoding, validation, and the construction of its profiles. No request is sent.
//
//	go run ./configuration <CASES >RECORDING
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	"k8s.io/klog/v2"
	configv1 "k8s.io/kube-scheduler/config/v1"
	"k8s.io/kubernetes/pkg/scheduler"
	"k8s.io/kubernetes/pkg/scheduler/apis/config"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/scheme"
	"k8s.io/kubernetes/pkg/scheduler/apis/config/validation"
)

// The outcome of one case.
type answer struct {
	Name string `json:"name"`
	// The reason why kube-scheduler would not start. The other fields are empty then.
	Error string `json:"error,omitempty"`
	// The file with its defaults, without the profiles.
	Settings *configv1.KubeSchedulerConfiguration `json:"settings,omitempty"`
	Profiles []profile                            `json:"profiles,omitempty"`
}

// A profile as it runs.
type profile struct {
	Name       string `json:"name"`
	Percentage *int32 `json:"percentage,omitempty"`
	// The plugins of each extension point that has any, in their order, as "Name" or "Name=weight".
	Points map[string][]string `json:"points"`
	// The arguments of each plugin that has any, with their defaults.
	Args map[string]any `json:"args"`
}

// A transport without a network.
type offline struct{}

func (offline) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("this program sends no requests")
}

func main() {
	klog.SetLogger(klog.Logger{})
	input, err := io.ReadAll(os.Stdin)
	if err != nil {
		log.Fatalf("read the cases: %v", err)
	}
	encoder := json.NewEncoder(os.Stdout)
	encoder.SetEscapeHTML(false)
	for _, text := range strings.Split("\n"+string(input), "\n=== ")[1:] {
		name, file, _ := strings.Cut(text, "\n")
		made, err := read([]byte(expand(file)))
		if err != nil {
			made = answer{Error: err.Error()}
		}
		made.Name = name
		if err := encoder.Encode(made); err != nil {
			log.Fatalf("write an answer: %v", err)
		}
	}
}

// expand replaces the marks of a case: <HEAD> for the usual apiVersion and kind, <BOM> and <CR> for their characters.
func expand(file string) string {
	const head = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration"
	return strings.NewReplacer("<HEAD>", head, "<BOM>", "\ufeff", "<CR>", "\r").Replace(file) + "\n"
}

func read(file []byte) (answer, error) {
	object, kind, err := scheme.Codecs.UniversalDecoder().Decode(file, nil, nil)
	if err != nil {
		return answer{}, err
	}
	internal, ok := object.(*config.KubeSchedulerConfiguration)
	if !ok {
		return answer{}, fmt.Errorf("the kind is %s", kind)
	}
	internal.APIVersion = kind.GroupVersion().String()
	if err := validation.ValidateKubeSchedulerConfiguration(internal); err != nil {
		return answer{}, err
	}
	var versioned configv1.KubeSchedulerConfiguration
	if err := scheme.Scheme.Convert(internal.DeepCopy(), &versioned, nil); err != nil {
		return answer{}, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	client, err := kubernetes.NewForConfig(&rest.Config{Transport: offline{}})
	if err != nil {
		return answer{}, err
	}
	recorder := func(string) events.EventRecorderLogger { return events.NewFakeRecorder(0) }
	built, err := scheduler.New(ctx, client, informers.NewSharedInformerFactory(client, 0), nil, recorder,
		scheduler.WithProfiles(internal.Profiles...), scheduler.WithExtenders(internal.Extenders...))
	if err != nil {
		return answer{}, err
	}
	made := answer{Settings: &versioned}
	for _, given := range versioned.Profiles {
		running := profile{
			Name:       *given.SchedulerName,
			Percentage: given.PercentageOfNodesToScore,
			Points:     points(built.Profiles[*given.SchedulerName].ListPlugins()),
			Args:       map[string]any{},
		}
		for _, plugin := range given.PluginConfig {
			running.Args[plugin.Name] = plugin.Args.Object
		}
		made.Profiles = append(made.Profiles, running)
	}
	versioned.Profiles = nil
	return made, nil
}

func points(plugins *config.Plugins) map[string][]string {
	listed := map[string][]string{}
	for point, set := range map[string]config.PluginSet{
		"preEnqueue": plugins.PreEnqueue, "queueSort": plugins.QueueSort, "preFilter": plugins.PreFilter,
		"filter": plugins.Filter, "postFilter": plugins.PostFilter, "preScore": plugins.PreScore, "score": plugins.Score,
		"reserve": plugins.Reserve, "permit": plugins.Permit, "preBind": plugins.PreBind, "bind": plugins.Bind,
		"postBind": plugins.PostBind,
	} {
		for _, plugin := range set.Enabled {
			text := plugin.Name
			if point == "score" {
				text = fmt.Sprintf("%s=%d", plugin.Name, plugin.Weight)
			}
			listed[point] = append(listed[point], text)
		}
	}
	return listed
}
