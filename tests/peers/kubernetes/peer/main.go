// A real etcd and a real kube-apiserver for tests and recordings.
//
// Starts and stops the two with certificates of their own, and records their responses.
// Invariants: nothing outlives this program; what is recorded depends on the pinned release alone.
//
//	kube-peer serve [FLAGS]              starts both, prints where they are as a line of JSON, ends with its stdin; with a manager and
//	                                     a scheduler that are named, these too
//	kube-peer resources MODULE FOLDER    writes the resources of the release, from discovery and from the store
//	kube-peer answers FILE...            sends the requests of each file to a server of its own and writes the answers into it
//	kube-peer audit FILE...              the same for the events that the server writes of them, by the policy of the file
//	kube-peer documents FILE...          makes the definitions of each file and writes their OpenAPI documents into it
//	kube-peer states CONTROLLERS FILE    tells the stories of a file to a server with controllers and writes the states into it
//	kube-peer ask [FLAGS]                starts both, answers lines of requests with lines of answers, ends with its stdin
//
// MODULE is the folder of k8s.io/kubernetes of the same release: go list -m -f '{{.Dir}}' k8s.io/kubernetes
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
)

func main() {
	// The servers are told to die with the thread that started them: this one lasts as long as the program.
	runtime.LockOSThread()
	log.SetFlags(0)
	with := programs{}
	flag.StringVar(&with.etcd, "etcd", os.Getenv("KEELSON_TEST_ETCD"), "the etcd to run")
	flag.StringVar(&with.apiserver, "apiserver", "", "the kube-apiserver to run")
	flag.StringVar(&with.manager, "manager", "", "the kube-controller-manager to run, where one is needed")
	flag.StringVar(&with.scheduler, "scheduler", "", "the kube-scheduler to run, where one is needed")
	flag.BoolVar(&with.durable, "durable", false, "sync what is stored, for comparisons of speed")
	flag.BoolVar(&with.accounts, "accounts", false, "let pods run as service accounts")
	flag.StringVar(&with.plugins, "plugins", "", "plugins of admission to turn on")
	flag.BoolVar(&with.uncached, "uncached", false, "keep no objects in the kube-apiserver, which else turns them into other versions ahead of requests")
	port := flag.Int("port", 0, "first port to try; 0: any")
	flag.Parse()
	if err := run(with, *port, flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func run(with programs, port int, arguments []string) error {
	switch {
	case len(arguments) > 0 && arguments[0] == "serve":
		return serve(with, port, arguments[1:])
	case len(arguments) > 0 && arguments[0] == "ask":
		return ask(with, port, arguments[1:])
	case len(arguments) == 3 && arguments[0] == "resources":
		return recordResources(with, port, arguments[1], arguments[2])
	case len(arguments) == 3 && arguments[0] == "states":
		return recordStates(with, port, arguments[1], arguments[2])
	case len(arguments) > 1 && slices.Contains([]string{"answers", "audit", "documents"}, arguments[0]):
		record := recordAnswers
		switch arguments[0] {
		case "audit":
			record = recordAudit
		case "documents":
			record = recordDocuments
		}
		for _, path := range arguments[1:] {
			if err := record(with, port, path); err != nil {
				return err
			}
		}
		return nil
	}
	flag.Usage()
	return fmt.Errorf("unknown command %q", arguments)
}

func serve(with programs, port int, flags []string) error {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, os.Interrupt, syscall.SIGTERM)
	s, err := start(with, port, flags)
	if err != nil {
		return err
	}
	defer s.stop()
	// A server that is ready may still lack the namespace default, in which most clients begin.
	if err := settle(s); err != nil {
		return fmt.Errorf("%w\n%s", err, s.logs())
	}
	if with.manager != "" {
		if err := s.manage(with.manager, "*", "10.244.0.0/16"); err != nil {
			return fmt.Errorf("%w\n%s", err, s.logs())
		}
	}
	if with.scheduler != "" {
		if err := s.schedule(with.scheduler); err != nil {
			return fmt.Errorf("%w\n%s", err, s.logs())
		}
	}
	if err := json.NewEncoder(os.Stdout).Encode(s); err != nil {
		return err
	}
	go func() {
		// Whatever ends it, nobody wants the servers any more.
		_, _ = io.Copy(io.Discard, os.Stdin)
		ended <- syscall.SIGHUP
	}()
	<-ended
	return nil
}
