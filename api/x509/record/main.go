// Record makes certificates with openssl and prints the verdicts of Go's crypto/x509 on them. The tests of
// keelson-x509 replay them.
//
//	cd api/x509/record && go run main.go > ../recorded/verdicts.json
//
// It needs an openssl that writes version 1 for `x509 -req` without extensions, such as 3.0.
package main

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"
	"time"
)

const (
	names  = " -addext subjectAltName=DNS:a.example,DNS:*.w.example,IP:127.0.0.1"
	notCA  = " -addext basicConstraints=critical,CA:FALSE"
	ecKey  = " -newkey ec -pkeyopt ec_paramgen_curve:P-256"
	usages = " -addext extendedKeyUsage="
)

// Name, issuer, and the arguments of `openssl req -x509`. CA:TRUE is the default, as in the usual openssl.cnf.
var requests = [][3]string{
	{"self-signed", "", ecKey + names},
	{"self-signed-rsa", "", " -newkey rsa:2048" + names},
	{"self-signed-ed25519", "", " -newkey ed25519" + names},
	{"self-signed-sha1", "", ecKey + names + " -sha1"},
	{"self-signed-no-names", "", ecKey},
	{"self-signed-server", "", ecKey + names + usages + "serverAuth"},
	{"self-signed-client", "", ecKey + names + usages + "clientAuth"},
	{"self-signed-any", "", ecKey + names + usages + "anyExtendedKeyUsage"},
	{"self-signed-mail", "", ecKey + names + usages + "emailProtection"},
	{"self-signed-unknown-critical", "", ecKey + names + " -addext 1.2.3.4=critical,ASN1:NULL"},
	{"ca", "", ecKey},
	{"ca-no-signing", "", ecKey + " -addext keyUsage=digitalSignature"},
	{"ca-constrained", "", ecKey + " -addext nameConstraints=critical,permitted;DNS:b.example"},
	{"issued", "ca", ecKey + names + notCA},
	{"issued-any", "ca", ecKey + names + notCA + usages + "anyExtendedKeyUsage"},
	{"issued-ca-true", "ca", ecKey + names},
	{"issued-ca-true-server", "ca", ecKey + names + usages + "serverAuth"},
	{"by-intermediate", "issued-ca-true", ecKey + names},
	{"by-server-intermediate", "issued-ca-true-server", ecKey + names},
	{"by-leaf", "issued", ecKey + names + notCA},
	{"by-no-signing", "ca-no-signing", ecKey + names + notCA},
	{"by-constrained", "ca-constrained", ecKey + names},
	{"by-self-signed", "self-signed", ecKey + names + notCA},
	{"ca-short-lived", "", ecKey + " -days 2"},
	{"by-short-lived", "ca-short-lived", ecKey + names + notCA},
	{"by-server-root", "self-signed-server", ecKey + names + notCA},
	{"by-client-root", "self-signed-client", ecKey + names + notCA},
	{"by-any-root", "self-signed-any", ecKey + names + notCA},
}

// Roots, then the presented chain.
var cases = [][2]string{
	{"ca self-signed", "self-signed"},
	{"ca", "self-signed"},
	{"self-signed-rsa", "self-signed"},
	{"ca", "self-signed self-signed"},
	{"self-signed", "self-signed ca"},
	{"self-signed", "self-signed-rsa self-signed"},
	{"self-signed", "by-self-signed"},
	{"ca", "issued"},
	{"ca", "issued-any"},
	{"ca", "issued-ca-true"},
	{"ca", "issued-ca-true ca"},
	{"self-signed", "issued-ca-true ca"},
	{"ca", "issued-ca-true-server"},
	{"ca", "by-intermediate issued-ca-true"},
	{"ca", "by-intermediate"},
	{"issued-ca-true", "by-intermediate"},
	{"ca", "by-server-intermediate issued-ca-true-server"},
	{"ca", "by-leaf issued"},
	{"issued", "by-leaf"},
	{"ca-no-signing", "by-no-signing"},
	{"ca-constrained", "by-constrained"},
	{"ca-short-lived", "by-short-lived"},
	{"ca-short-lived ca", "issued"},
	{"self-signed-server", "by-server-root"},
	{"self-signed-client", "by-client-root"},
	{"self-signed-any", "by-any-root"},
	{"ca", "version-1"},
	{"self-signed", "version-1"},
	{"version-1", "by-version-1"},
	{"ca", "by-version-1 version-1"},
}

type question struct {
	// Empty for a client.
	Host string `json:"host"`
	Time int64  `json:"time"`
}

type verdicts struct {
	Roots    []string `json:"roots"`
	Chain    []string `json:"chain"`
	Verdicts []string `json:"verdicts"`
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	folder := must(os.MkdirTemp("", "certificates"))
	defer os.RemoveAll(folder)
	texts, parsed := map[string]string{}, map[string]*x509.Certificate{}
	openssl := func(format string, arguments ...any) {
		command := exec.Command("openssl", strings.Fields(fmt.Sprintf(format, arguments...))...)
		command.Dir = folder
		// No extensions of the machine's configuration, which -addext would repeat.
		command.Env = append(os.Environ(), "OPENSSL_CONF=/dev/null")
		if output, err := command.CombinedOutput(); err != nil {
			log.Fatalf("%v: %s", command.Args, output)
		}
	}
	read := func(name string) {
		text := must(os.ReadFile(folder + "/" + name + ".crt"))
		block, _ := pem.Decode(text)
		texts[name], parsed[name] = string(text), must(x509.ParseCertificate(block.Bytes))
		cases = append(cases, [2]string{name, name})
	}
	request := func(name, issuer, arguments string) {
		if !strings.Contains(arguments, notCA) {
			arguments += " -addext basicConstraints=critical,CA:TRUE"
		}
		if issuer != "" {
			arguments += fmt.Sprintf(" -CA %[1]s.crt -CAkey %[1]s.key", issuer)
		}
		openssl("req -x509 -nodes -days 30 -subj /CN=%[1]s -keyout %[1]s.key -out %[1]s.crt %[2]s", name, arguments)
		read(name)
	}
	for _, one := range requests {
		request(one[0], one[1], one[2])
	}
	openssl("req -new -nodes -subj /CN=version-1 -keyout version-1.key -out version-1.csr" + ecKey)
	openssl("x509 -req -in version-1.csr -CA ca.crt -CAkey ca.key -days 30 -out version-1.crt")
	read("version-1")
	if parsed["version-1"].Version != 1 {
		log.Fatal("this openssl does not write version 1")
	}
	request("by-version-1", "version-1", ecKey+names+notCA)

	const day = 24 * 3600
	now := time.Now().Unix() + day
	questions := []question{
		{"", now}, {"a.example", now}, {"x.w.example", now}, {"127.0.0.1", now},
		{"b.example", now}, {"127.0.0.2", now}, {"self-signed-no-names", now},
		{"", now - 2*day}, {"", now + 30*day}, {"a.example", now - 2*day}, {"a.example", now + 30*day},
		{"", now + 5*day}, {"a.example", now + 5*day},
	}
	pool := func(names []string) *x509.CertPool {
		pool := x509.NewCertPool()
		for _, name := range names {
			pool.AddCert(parsed[name])
		}
		return pool
	}
	var all []verdicts
	for _, one := range cases {
		found := verdicts{Roots: strings.Fields(one[0]), Chain: strings.Fields(one[1])}
		for _, asked := range questions {
			usage := x509.ExtKeyUsageServerAuth
			if asked.Host == "" {
				usage = x509.ExtKeyUsageClientAuth
			}
			_, err := parsed[found.Chain[0]].Verify(x509.VerifyOptions{
				Roots:         pool(found.Roots),
				Intermediates: pool(found.Chain[1:]),
				DNSName:       asked.Host,
				CurrentTime:   time.Unix(asked.Time, 0),
				KeyUsages:     []x509.ExtKeyUsage{usage},
			})
			verdict := "ok"
			if err != nil {
				verdict, _, _ = strings.Cut(strings.TrimPrefix(err.Error(), "x509: "), ":")
			}
			found.Verdicts = append(found.Verdicts, verdict)
		}
		all = append(all, found)
	}
	whole := map[string]any{"certificates": texts, "questions": questions, "cases": all}
	fmt.Printf("%s\n", must(json.MarshalIndent(whole, "", " ")))
}
