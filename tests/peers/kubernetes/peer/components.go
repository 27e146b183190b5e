package main

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"time"
)

// unhurried lets a component ask the API server as often as it wants to; without it that is some 20 to 50 times a second.
var unhurried = []string{"--kube-api-qps=5000", "--kube-api-burst=5000"}

// manage starts a kube-controller-manager with some controllers, each with the rights of its own account. Nodes get the addresses of
// their pods from the ranges.
func (s *servers) manage(program, controllers, ranges string, flags ...string) error {
	in := func(name string) string { return filepath.Join(s.Folder, name) }
	err := s.component(program, append(append(flags, unhurried...),
		"--allocate-node-cidrs=true", "--cluster-cidr="+ranges, "--service-cluster-ip-range=10.96.0.0/12",
		"--controllers="+controllers,
		"--use-service-account-credentials=true", "--service-account-private-key-file="+in("accounts.key"),
		"--root-ca-file="+in("ca.crt"), "--cluster-signing-cert-file="+in("ca.crt"), "--cluster-signing-key-file="+in("ca.key"))...)
	if err != nil {
		return err
	}
	// Its controllers have begun, and read what there is.
	return s.awaitQuiet()
}

// schedule starts a kube-scheduler.
func (s *servers) schedule(program string) error {
	return s.component(program, unhurried...)
}

// component starts a program that works beside the API server, and waits until it does.
func (s *servers) component(program string, flags ...string) error {
	in := func(name string) string { return filepath.Join(s.Folder, name) }
	ports, err := freePorts(0, 1)
	if err != nil {
		return err
	}
	err = s.run(program, append(flags[:len(flags):len(flags)],
		"--kubeconfig="+in("admin.kubeconfig"), "--leader-elect=false",
		"--authentication-kubeconfig="+in("admin.kubeconfig"), "--authorization-kubeconfig="+in("admin.kubeconfig"),
		"--bind-address=127.0.0.1", "--secure-port="+strconv.Itoa(ports[0]), "--cert-dir="+in("made"),
		"--tls-cert-file="+in("server.crt"), "--tls-private-key-file="+in("server.key"))...)
	if err != nil {
		return err
	}
	client, err := newClient(s, "admin")
	if err != nil {
		return err
	}
	client.server = fmt.Sprintf("https://127.0.0.1:%d", ports[0])
	for deadline := time.Now().Add(startWait); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if got, err := client.send(request{Method: "GET", Path: "/healthz"}); err == nil && got.Status == http.StatusOK {
			return nil
		}
	}
	return errors.New(filepath.Base(program) + " does not begin")
}
