package main

import (
	"context"
	"encoding/json"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresource/tableconvertor"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utiljson "k8s.io/apimachinery/pkg/util/json"
)

// Columns holds a CRD's printer columns and the cells of each object.
type Columns struct {
	Asked   []apiextensionsv1.CustomResourceColumnDefinition `json:"asked"`
	Columns []metav1.TableColumnDefinition                   `json:"columns"`
	Cells   [][]any                                          `json:"cells"`
}

// paths into the objects below, right and wrong ones.
var paths = []string{
	".metadata.name", ".spec", ".spec.count", ".spec.half", ".spec.on", ".spec.text", ".spec.none", ".spec.missing", ".spec.missing.deeper", ".spec.text.deeper",
	".spec.when", ".spec.soon", ".spec.never", ".spec.big", ".spec.list", ".spec.list[0]", ".spec.list[1]", ".spec.list[-1]", ".spec.list[5]", ".spec.list[*]", ".spec.list[1:]",
	".spec.list[:2]", ".spec.list[0:3:2]", ".spec.list[::2]", ".spec.list[-2:]", ".spec.list[:-1]", ".spec.list[2:1]", ".spec.list[0:0]", ".spec.list[-1:0]", ".spec.list[a]", ".spec.list[0,2]", ".spec.list[0", ".spec.list.*",
	".spec['text']", ".spec['a.b']", `.spec.a\.b`, ".spec['text','count']", ".spec.text[0]", ".spec.count[0]", ".spec.*", ".spec.one.*",
	`.status.conditions[?(@.type=="Ready")].status`, `.status.conditions[?(@.type=='Ready')].status`, `.status.conditions[?(@.type == "Ready")].status`,
	`.status.conditions[?(@.type!="Ready")].type`, `.status.conditions[?(@.count>1)].type`, `.status.conditions[?(@.count>=2)].type`, `.status.conditions[?(@.count<2)].type`,
	`.status.conditions[?(@.count<=1)].type`, `.status.conditions[?(@.count==1.5)].type`, `.status.conditions[?(@.on==true)].type`, `.status.conditions[?(@.on>false)].type`,
	`.status.conditions[?(@.reason)].type`, `.status.conditions[?(@.type=~"R")].type`, `.status.conditions[?(@.type=="a)b")].type`, `.status.conditions[?(@.type=="Ready"].type`,
	`.status.conditions[?(@.type=="Ready")]`, `.status.conditions[?(@.type==@.type)].type`, `.spec[?(@.a==1)]`, ".status.conditions[*].type", ".status.conditions[0].type", "..type", "..count", ".status..status",
	".status....type", ".", "", ".spec.text}{.spec.count", ".spec.text} and more", ".spec.text}{", ".spec.text {", ".spec.text \"a\"", ".spec.text 'b'", ".spec.text 12", ".spec.text true", ".spec.text -1.5", ".spec.text x", ".spec.text #", "$.spec.text", "@.spec.text",
	".spec[text]", ".spec[\"text\"]", ".spec.text,", ".spec.äöü", ".spec.a-b", ".spec.a/b", ".spec.one.deep.er",
}

const objectsOfColumns = `[
{"metadata":{"name":"full"},"spec":{"count":7,"half":0.5,"on":true,"text":"abc","none":null,"when":"1600-01-01T00:00:00Z","soon":"2900-01-01T00:00:00Z","never":"soon","big":1e21,
"list":[1,"two",{"three":3}],"a.b":"dotted","a":{"b":"nested"},"one":{"only":{"x":[1]},"deep":{"er":1.0}},"äöü":"u","a-b":"dash","a/b":"slash"},
"status":{"conditions":[{"type":"Ready","status":"True","count":1,"on":true},{"type":"Other","status":"False","count":2,"reason":"r","on":false},{"type":"a)b","status":"x","count":3,"on":true}]}},
{"metadata":{"name":"odd"},"spec":{"count":"7","half":3,"on":"yes","text":5,"when":"","list":[],"one":{"only":null}},"status":{"conditions":[{"type":1},{"count":1.5,"type":"Half"},null]}},
{"metadata":{"name":"bare"}},
{"metadata":{"name":"plain"},"spec":"text","status":{"conditions":{"type":"Ready"}}}]`

func recordColumns(write func(any)) {
	var objects []map[string]any
	check(utiljson.Unmarshal([]byte(objectsOfColumns), &objects))
	write(objects)
	record := func(asked ...apiextensionsv1.CustomResourceColumnDefinition) {
		// A column that does not parse ends the list; the error is only logged.
		convertor, _ := tableconvertor.New(asked)
		line := Columns{Asked: asked}
		for _, object := range objects {
			// Cells that depend on map iteration order are left out.
			var first string
			for try := range tries {
				table, err := convertor.ConvertToTable(context.Background(), wrap(object), nil)
				check(err)
				text, err := json.Marshal(table.Rows[0].Cells)
				check(err)
				if try == 0 {
					first, line.Columns, line.Cells = string(text), table.ColumnDefinitions, append(line.Cells, table.Rows[0].Cells)
				} else if first != string(text) {
					line.Cells[len(line.Cells)-1] = nil
					break
				}
			}
		}
		write(line)
	}
	for _, path := range paths {
		var asked []apiextensionsv1.CustomResourceColumnDefinition
		for _, kind := range []string{"string", "integer", "number", "boolean", "date"} {
			asked = append(asked, apiextensionsv1.CustomResourceColumnDefinition{Name: kind, Type: kind, JSONPath: path})
		}
		asked[0].Description, asked[1].Format, asked[2].Priority = "about it", "int32", 1
		record(asked...)
	}
}
