// The node's side of logs, commands and forwarded ports, for tests.
//
// Serves a kubelet's paths with upstream's streaming code (k8s.io/cri-streaming), as every container runtime does.
// Commands run here unconfined, so each test has its own process that nobody else reaches; it ends with its input.
//
// It prints where it is, as a shell reads it. Requests without a certificate of CLIENT-CA are refused, as by a kubelet.
//
//	agent CLIENT-CA
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/portforward"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// Longer than a client is silent, and than it takes to open its streams, on a machine with other work.
const (
	idleTimeout   = 10 * time.Minute
	streamTimeout = 2 * time.Minute
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: agent CLIENT-CA")
	}
	text, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	authorities := x509.NewCertPool()
	if !authorities.AppendCertsFromPEM(text) {
		log.Fatalf("%s holds no certificate", os.Args[1])
	}
	server := httptest.NewUnstartedServer(routes())
	// Every address of the machine: proxies reach none that is its own.
	if server.Listener, err = net.Listen("tcp", ":0"); err != nil {
		log.Fatal(err)
	}
	server.TLS = &tls.Config{ClientAuth: tls.VerifyClientCertIfGiven, ClientCAs: authorities}
	server.StartTLS()
	fmt.Printf("AGENT_ADDRESS=%s\nAGENT_PORT=%d\n", address(), server.Listener.Addr().(*net.TCPAddr).Port)
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// address is the one by which others reach this machine: asking for the way to one for documentation sends nothing.
func address() net.IP {
	connection, err := net.Dial("udp", "198.51.100.1:9")
	if err != nil {
		log.Fatal(err)
	}
	defer connection.Close()
	return connection.LocalAddr().(*net.UDPAddr).IP
}

func routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/containerLogs/{namespace}/{pod}/{container}", logs)
	mux.HandleFunc("/exec/{namespace}/{pod}/{container}", func(w http.ResponseWriter, req *http.Request) {
		options, err := remotecommand.NewOptions(req)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		remotecommand.ServeExec(w, req, runtime{}, req.PathValue("pod"), "", req.PathValue("container"), req.URL.Query()["command"],
			options, idleTimeout, streamTimeout, remotecommand.SupportedStreamingProtocols)
	})
	mux.HandleFunc("/attach/{namespace}/{pod}/{container}", func(w http.ResponseWriter, req *http.Request) {
		options, err := remotecommand.NewOptions(req)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		remotecommand.ServeAttach(w, req, runtime{}, req.PathValue("pod"), "", req.PathValue("container"),
			options, idleTimeout, streamTimeout, remotecommand.SupportedStreamingProtocols)
	})
	mux.HandleFunc("/portForward/{namespace}/{pod}", func(w http.ResponseWriter, req *http.Request) {
		options, err := portforward.NewV4Options(req)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		portforward.ServePortForward(w, req, runtime{}, req.PathValue("pod"), "", options, idleTimeout, streamTimeout, portforward.SupportedProtocols)
	})
	mux.HandleFunc("/", page)
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if len(req.TLS.PeerCertificates) == 0 && !strings.HasPrefix(req.URL.Path, "/open/") {
			http.Error(w, "Unauthorized", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, req)
	})
}

// logs writes numbered lines: as many as are wanted of ten, and one more each tenth of a second for who follows.
func logs(w http.ResponseWriter, req *http.Request) {
	query := req.URL.Query()
	if query.Get("previous") == "true" {
		message := fmt.Sprintf("previous terminated container %q in pod %q not found", req.PathValue("container"), req.PathValue("pod"))
		http.Error(w, message, http.StatusBadRequest)
		return
	}
	lines := 10
	if tail, err := strconv.Atoi(query.Get("tailLines")); err == nil {
		lines = min(lines, tail)
	}
	for i := range lines {
		fmt.Fprintf(w, "%s line %d\n", req.PathValue("container"), 10-lines+i)
	}
	if query.Get("follow") != "true" {
		return
	}
	for i := range 5 {
		_ = http.NewResponseController(w).Flush()
		time.Sleep(100 * time.Millisecond)
		fmt.Fprintf(w, "%s later %d\n", req.PathValue("container"), i)
	}
}

// page answers with what it was asked, or with a page that has links.
func page(w http.ResponseWriter, req *http.Request) {
	switch {
	case strings.HasSuffix(req.URL.Path, "/page"):
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		fmt.Fprint(w, `<html><a href="/elsewhere?a=1">a</a><img src="relative.png"></html>`)
	case strings.HasSuffix(req.URL.Path, "/moved"):
		http.Redirect(w, req, "/new/place", http.StatusFound)
	default:
		body, _ := io.ReadAll(req.Body)
		w.Header().Set("Access-Control-Allow-Origin", "*")
		w.Header().Set("X-Told", req.Header.Get("X-Say"))
		fmt.Fprintf(w, "%s %s\nhost is told: %t\nauthorization: %q\nforwarded for: %q\nforwarded uri: %q\nbody: %q\n", req.Method, req.URL,
			req.Host != "", req.Header.Get("Authorization"), req.Header.Get("X-Forwarded-For"), req.Header.Get("X-Forwarded-Uri"), body)
	}
}

// runtime runs commands on this machine.
type runtime struct{}

func (runtime) ExecInContainer(ctx context.Context, _, _, _ string, words []string, in io.Reader, out, err io.WriteCloser, tty bool, resize <-chan remotecommand.TerminalSize, _ time.Duration) error {
	if tty && words[0] == "size" {
		size := <-resize
		fmt.Fprintf(out, "%d columns, %d rows\r\n", size.Width, size.Height)
		return nil
	}
	command := exec.CommandContext(ctx, words[0], words[1:]...)
	command.Stdout = out
	if err != nil {
		command.Stderr = err
	} else {
		command.Stderr = out
	}
	if in != nil {
		// With a pipe of its own the command does not wait for a client that says nothing.
		pipe, failed := command.StdinPipe()
		if failed != nil {
			return failed
		}
		go func() {
			_, _ = io.Copy(pipe, in)
			_ = pipe.Close()
		}()
	}
	ended := command.Run()
	if exit, ok := ended.(*exec.ExitError); ok {
		return utilexec.CodeExitError{Err: exit, Code: exit.ExitCode()}
	}
	return ended
}

func (runtime) AttachContainer(_ context.Context, _, _, container string, in io.Reader, out, _ io.WriteCloser, _ bool, _ <-chan remotecommand.TerminalSize) error {
	fmt.Fprintf(out, "%s is here\n", container)
	if in != nil {
		_, _ = io.Copy(out, in)
	}
	return nil
}

func (runtime) PortForward(_ context.Context, _, _ string, port int32, stream io.ReadWriteCloser) error {
	connection, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return err
	}
	defer connection.Close()
	done := make(chan struct{}, 2)
	go func() { _, _ = io.Copy(connection, stream); done <- struct{}{} }()
	go func() { _, _ = io.Copy(stream, connection); done <- struct{}{} }()
	<-done
	return nil
}
