// Podconfig prints what the kubelet's own packages make of image references, $(VAR) references and env files, one JSON
// array a line: kind, input, and result or error. The unit tests of keelson-podconfig replay it.
//
//	cd tests/peers/kubernetes && go run ./podconfig >../../../controlplane/node/podconfig/recorded/texts.jsonl
//
// Inputs come from a fixed seed, so that a new version of the packages shows up as a difference of answers alone.
package main

import (
	"encoding/json"
	"math/rand"
	"os"
	"path/filepath"
	"strings"

	envfile "k8s.io/kubernetes/pkg/kubelet/util/env"
	"k8s.io/kubernetes/pkg/util/parsers"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"
)

var (
	chance = rand.New(rand.NewSource(1))
	output = json.NewEncoder(os.Stdout)
	seen   = map[[2]string]bool{}
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func record(kind, input, result string) {
	if key := [2]string{kind, input}; !seen[key] {
		seen[key] = true
		check(output.Encode([]string{kind, input, result}))
	}
}

func pick(choices ...string) string {
	return choices[chance.Intn(len(choices))]
}

func several(most int, choices ...string) (text string) {
	for count := chance.Intn(most + 1); count > 0; count-- {
		text += pick(choices...)
	}
	return text
}

func image(text string) {
	repository, tag, digest, err := parsers.ParseImageName(text)
	if err != nil {
		record("image", text, err.Error())
	} else {
		record("image", text, strings.TrimSpace(repository+" "+tag+" "+digest))
	}
}

func images() {
	long := strings.Repeat
	for _, text := range []string{"", long("a", 64), long("g", 64), long("a", 247), long("a", 248), "r.io/" + long("a", 255),
		"a_b.io/" + long("a", 249), "a:" + long("t", 128), "a:" + long("t", 129), "sha256:" + long("a", 64)} {
		image(text)
	}
	for _, digest := range []string{"sha256:" + long("a", 64), "sha256:" + long("A", 64), "sha256:" + long("a", 32), "sha256:" + long("a", 31),
		"sha384:" + long("a", 96), "sha512:" + long("a", 128), "md5:" + long("a", 32), "SHA256:" + long("a", 64), "a+1:" + long("a", 32), ""} {
		image("a@" + digest)
		image("r.io:1/a:t@" + digest)
	}
	for range 400 {
		registry := pick("", "", "", "docker.io/", "index.docker.io/", "localhost/", "r.io/", "r:5000/", "R/", "R.io:1/", "a_b.io/", "A_b.io/", "-r.io/", "r.io:/", "[::1]:1/", "[::1]/")
		path := pick("a", "a1", "library/a") + several(2, "/b", "/b", "-b", "--b", ".b", "_b", "__b", "___b", "-.b", "/", "B", " ", "é")
		image(registry + path + pick("", "", "", ":1", ":V_1.0-a", ":_", ":", ":.a", ":a/b", ":a:b"))
	}
}

func main() {
	images()
	values := expansion.MappingFuncFor(map[string]string{"A": "$(A)!"})
	for range 300 {
		text := several(6, "$", "$", "(", ")", "A", "$(A)", "$(", "é")
		record("expansion", text, expansion.Expand(text, values))
	}
	folder, err := os.MkdirTemp("", "podconfig")
	check(err)
	defer os.RemoveAll(folder)
	file := filepath.Join(folder, "env")
	for range 300 {
		text := several(3, "B='x'\n", "\n", " ", "#", "B= \n") + pick("A='", "A='", "A='", "A=", "A ='", "='", "A") +
			several(2, "x", "=", " ", "#", "\n", "\r\n") + pick("'", "'", "'", "") + several(2, "\n", "\t", "#", "x", "\r\n", "\nA='y'")
		check(os.WriteFile(file, []byte(text), 0o600))
		if value, err := envfile.ParseEnv(file, "A"); err != nil {
			record("env file", text, "error")
		} else {
			record("env file", text, "="+value)
		}
	}
}
