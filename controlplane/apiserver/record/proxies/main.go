// Record prints the proxy that the transports of Kubernetes choose for a URL, under various environments. The tests
// of keelson-apiserver replay it. Nothing is dialed.
//
//	cd controlplane/apiserver/record && go run ./proxies > ../tests/recorded/proxies.jsonl
//
// Go reads the environment once, so each one gets a process of its own.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"strings"

	utilnet "k8s.io/apimachinery/pkg/util/net"
)

var urls = strings.Fields(`
	https://a.example http://a.example https://A.Example https://a.example:8443 http://a.example:8443 https://a.example.
	https://x.a.example https://x.y.a.example:8443 https://xa.example https://example https://hook.default.svc
	https://localhost https://localhost:8443 https://LOCALHOST https://x.localhost http://127.0.0.1:8080 https://127.9.9.9
	https://[::1] https://[::ffff:127.0.0.1] https://0.0.0.0 https://192.0.2.7 https://192.0.2.7:8443 http://192.0.2.130
	https://198.51.100.7 https://[::ffff:192.0.2.7] https://[2001:db8::7] https://[2001:DB8:0::7]:8443 https://[2001:db8:1::7]`)

var proxies = []string{
	"http://proxy.example:3128", "proxy.example:3128", "proxy.example", "http://proxy.example", "https://proxy.example",
	"HTTP://proxy.example:3128/path?q", "socks5://proxy.example", "socks5h://jane:secret@proxy.example:1081", "192.0.2.1:3128",
	"http://[2001:db8::1]:3128", "[2001:db8::1]:3128", "http://jane:secret@proxy.example:3128", "jane:secret@proxy.example:3128",
	"http://jane@proxy.example", "http://j%40ne:p%3Ass:w@rd@proxy.example", "http://:@proxy.example", "ftp://proxy.example:21",
	"http://proxy.example:", "proxy example", "%zz", "proxy.example:port",
}

var exemptions = []string{
	"*", "x,*", " * ", "*:443", ",,", "a.example", "A.EXAMPLE", ".a.example", "*.a.example", "*a.example", "a.example.", ".", "*.",
	"example", ".svc", "a.example:443", "a.example:8443", ".a.example:8443", "a.example:80", "a.example:", ":443", "a.example:0443",
	"b.example, a.example ,192.0.2.7", "b.example a.example", "b.example;a.example", "https://a.example", "192.0.2.7", "192.0.2.7:8443",
	"2.7", "192.0.2.*", "192.0.2.007", "192.0.2.0/24", "192.0.2.0/25", "192.0.2.200/25", "192.0.2.7/32", "192.0.2.0/33", "0.0.0.0/0",
	"192.000.002.000/024", "x, 192.0.2.0/24", "192.0.2.0/24:443", "::/0", "2001:db8::/32", "2001:0DB8::/64", "2001:db8::7", "[2001:db8::7]",
	"[2001:db8::7]:8443", "::ffff:192.0.2.7", "::ffff:192.0.2.0/120", "::ffff:0:0/90", "2001:db8::7%eth0", "[a.example]:443",
}

func main() {
	if len(os.Args) > 1 {
		choose()
		return
	}
	environments := [][]string{
		{}, {"HTTP_PROXY=plain:1"}, {"http_proxy=plain:1", "https_proxy=secure:2", "no_proxy=a.example"}, {"ALL_PROXY=all:1"},
		{"HTTPS_PROXY=capital:1", "https_proxy=small:2", "NO_PROXY=a.example", "no_proxy=192.0.2.0/24"},
		{"HTTPS_PROXY=", "https_proxy=small:2", "NO_PROXY=", "no_proxy=192.0.2.0/24"},
	}
	for _, proxy := range proxies {
		environments = append(environments, []string{"HTTPS_PROXY=" + proxy})
	}
	for _, exemption := range exemptions {
		environments = append(environments, []string{"HTTP_PROXY=p:1", "HTTPS_PROXY=p:2", "NO_PROXY=" + exemption})
	}
	check(json.NewEncoder(os.Stdout).Encode(urls))
	for _, environment := range environments {
		child := exec.Command(os.Args[0], "choose")
		child.Env, child.Stdout, child.Stderr = environment, os.Stdout, os.Stderr
		check(child.Run())
	}
}

// choose prints the environment and, for each URL, the proxy as `scheme host port [user password]`, or nothing.
func choose() {
	transport := utilnet.SetTransportDefaults(&http.Transport{})
	var chosen []string
	for _, url := range urls {
		request, err := http.NewRequest("GET", url, nil)
		check(err)
		proxy, err := transport.Proxy(request)
		check(err)
		text := ""
		if proxy != nil {
			text = fmt.Sprintf("%s %s %s", proxy.Scheme, proxy.Hostname(), proxy.Port())
			if proxy.User != nil {
				password, _ := proxy.User.Password()
				text += fmt.Sprintf(" %s %s", proxy.User.Username(), password)
			}
		}
		chosen = append(chosen, text)
	}
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"environment": os.Environ(), "proxies": chosen}))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
