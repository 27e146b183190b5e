// Caches of the Kubernetes API kept by client-go's informers, for tests that kill the server under them, and the writes
// that those tests make meanwhile.
//
// The programs in Rust and Python beside this one keep caches too and speak the same protocol. Each
// line on stdin is answered by one line of JSON on stdout; the program ends with its stdin. The suite `servers` asks
// several API servers of one cluster whether they agree; the suite `workloads` has the readiness of a pod changed many times.
//
//	KUBECONFIG=FILE keelson-kube-go-client keep NAMESPACE CONTENT-TYPE
//	KUBECONFIG=FILE keelson-kube-go-client write NAMESPACE SEED
//	KUBECONFIG=FILE keelson-kube-go-client flip NAMESPACE POD ADDRESS CHANGES
//	keelson-kube-go-client agree KUBECONFIG...
//	keelson-kube-go-client versions KUBECONFIG...
//	keelson-kube-go-client mirror FLAG...
//
// Whether informers begin with a LIST or with a stream is a switch of client-go: KUBE_FEATURE_WatchListClient=false.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"
)

func main() {
	log.SetFlags(0)
	// What informers say about a server that is away is no failure here.
	silence := flag.NewFlagSet("klog", flag.ContinueOnError)
	klog.InitFlags(silence)
	_ = silence.Set("logtostderr", "false")
	klog.SetOutput(io.Discard)
	const usage = "usage: keep NAMESPACE CONTENT-TYPE | write NAMESPACE SEED | flip NAMESPACE POD ADDRESS CHANGES | " +
		"agree KUBECONFIG... | versions KUBECONFIG... | mirror FLAG..."
	if len(os.Args) < 3 {
		log.Fatal(usage)
	}
	switch os.Args[1] {
	case "agree":
		must(json.NewEncoder(os.Stdout).Encode(judged(several(os.Args[2:]))))
		return
	case "mirror":
		log.Fatal(mirror(os.Args[2:]))
	case "versions":
		answer(several(os.Args[2:]).versions())
		return
	}
	wanted := map[string]int{"keep": 4, "write": 4, "flip": 6}
	if len(os.Args) != wanted[os.Args[1]] {
		log.Fatal(usage)
	}
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	config.QPS = -1
	namespace := os.Args[2]
	switch os.Args[1] {
	case "keep":
		config.ContentType = os.Args[3]
		config.Dial = patientDial
		answer(keep(kubernetes.NewForConfigOrDie(config), namespace))
	case "write":
		seed, err := strconv.ParseUint(os.Args[3], 10, 64)
		if err != nil {
			log.Fatal(err)
		}
		// For an answer that is lost; a server that is away refuses connections at once.
		config.Timeout = 30 * time.Second
		answer(write(kubernetes.NewForConfigOrDie(config), namespace, seed))
	case "flip":
		changes, err := strconv.Atoi(os.Args[5])
		if err != nil {
			log.Fatal(err)
		}
		must(flip(kubernetes.NewForConfigOrDie(config).CoreV1().Pods(namespace), os.Args[3], os.Args[4], changes))
	}
}

// patientDial waits for a server that is away. Informers wait too, but each time twice as long, up to a minute: most of a
// hundred kills would never reach them.
func patientDial(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{}
	for {
		connection, err := dialer.DialContext(ctx, network, address)
		if err == nil || ctx.Err() != nil {
			return connection, err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// answer shows the state once for each line of stdin.
func answer(state func() any) {
	out := json.NewEncoder(os.Stdout)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := out.Encode(state()); err != nil {
			log.Fatal(err)
		}
	}
}
