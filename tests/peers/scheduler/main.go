// Command scheduler answers where pods would go, with the scheduler of the pinned Kubernetes release and its default plugins,
// except DynamicResources.
//
// A line of standard input is a request: changes of objects and questions, in order. The line that answers it has a decision for
// each question. One thread searches, so that the same input has the same answer. No request is ever sent and nothing is evicted:
// objects come from standard input alone.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"

	v1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
)

// A line of input.
type request struct {
	// The steps go on in the cluster of the line before, instead of in an empty one.
	Continued bool `json:"continued"`
	// A KubeSchedulerConfiguration; apiVersion and kind may be left out. Without one all nodes are scored, by the default profile.
	Configuration map[string]any `json:"configuration"`
	Steps         []step         `json:"steps"`
}

// A change or a question. Objects have their kind, and are complete as an API server stores them.
type step struct {
	// An object that is created or changed.
	Apply json.RawMessage `json:"apply"`
	// An object that is gone; its kind, namespace and name are enough.
	Delete json.RawMessage `json:"delete"`
	// A pod to decide on, whatever its spec.nodeName.
	Ask *v1.Pod `json:"ask"`
	// The pod takes its room on the chosen node, and the next search starts where this one ended. Otherwise nothing changes.
	Place bool `json:"place"`
	// The decision has neither Nodes nor Best.
	Brief bool `json:"brief"`
}

// The fate of a pod.
type decision struct {
	// The chosen node.
	Node string `json:"node,omitempty"`
	// The feasible nodes with the highest total, sorted; the nominated node alone if the pod fits it.
	Best []string `json:"best,omitempty"`
	// The message of the PodScheduled condition, if no node is chosen. It names the first of Preempts.
	Message string `json:"message,omitempty"`
	// For each node, in the order of the search: the refusing plugin and its reasons, or the normalised scores that are not 0 and
	// their weighted total, or a dash if a prefilter leaves the node out. Empty if a prefilter refuses the pod.
	Nodes []string `json:"nodes,omitempty"`
	// The nodes where evictions would make room, sorted.
	Candidates []candidate `json:"candidates,omitempty"`
	// The best of the candidates. Upstream takes one of them, by the order of a map.
	Preempts []string `json:"preempts,omitempty"`
}

// A node and the pods that would have to leave it.
type candidate struct {
	Node string `json:"node"`
	// Namespace and name of each, the most important first.
	Victims []string `json:"victims"`
	// The number of victims that a disruption budget protects.
	Violations int64 `json:"violations,omitempty"`
}

func main() {
	// The scheduler logs what it does; that is of no interest here.
	klog.InitFlags(nil)
	if err := flag.Set("logtostderr", "false"); err != nil {
		log.Fatal(err)
	}
	flag.Parse()
	klog.SetLogger(klog.Logger{})
	input := bufio.NewReaderSize(os.Stdin, 1<<20)
	output := bufio.NewWriter(os.Stdout)
	decoder, encoder := json.NewDecoder(input), json.NewEncoder(output)
	encoder.SetEscapeHTML(false)
	var current *cluster
	for decoder.More() {
		var asked request
		err := decoder.Decode(&asked)
		if err != nil {
			log.Fatalf("read a request: %v", err)
		}
		if current == nil || !asked.Continued {
			if current != nil {
				current.stop()
			}
			if current, err = newCluster(asked.Configuration); err != nil {
				log.Fatalf("start a scheduler: %v", err)
			}
		}
		decisions, err := run(current, asked.Steps)
		if err != nil {
			log.Fatal(err)
		}
		if err := encoder.Encode(decisions); err != nil {
			log.Fatalf("write decisions: %v", err)
		}
		if err := output.Flush(); err != nil {
			log.Fatalf("write decisions: %v", err)
		}
	}
}

func run(c *cluster, steps []step) ([]decision, error) {
	decisions := []decision{}
	for number, step := range steps {
		var err error
		switch {
		case step.Apply != nil:
			err = c.change(step.Apply, true)
		case step.Delete != nil:
			err = c.change(step.Delete, false)
		case step.Ask != nil:
			var made decision
			made, err = c.decide(step.Ask, step.Place, step.Brief)
			decisions = append(decisions, made)
		default:
			err = fmt.Errorf("it has none of apply, delete and ask")
		}
		if err != nil {
			return nil, fmt.Errorf("step %d: %w", number, err)
		}
	}
	return decisions, nil
}
