// What upstream's parser makes of YAML texts, as data for the tests of this crate. Run by hand: see main.go.
module keelson.dev/schema/record

go 1.26.0

require (
	go.yaml.in/yaml/v2 v2.4.4
	sigs.k8s.io/yaml v1.6.0
)
