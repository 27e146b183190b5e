package main

import (
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
)

// texts are strings that match a format, nearly match one, or match one unexpectedly.
var texts = []string{
	"", "a", "-", "a-", "a-b", "ab-c", "a.b", "a.bc", "a-.bc", "-a.bc", "a..bc", "example.com", "ex_ample.com", "münchen.de", "☃.net", "a.b2",
	"https://a/b", "/a", "a/b", "http://[::1]:80/", "http://a b/", "mailto:a@b", "urn:x", "//a", "http://%zz/",
	"a@b", "a@b.c", "A B <a@b>", "\"a b\"@c", "\"\"@c", "a@[1.2.3.4]", "a@[x]", "a@b (c)", "(c) a@b", "a@b, c@d", "g: a@b;", "g:;", "g: a@b, c@d;",
	".a@b", "a.@b", "a..b@c", "a@b.", "<a@b>", "<a@b", "ä@ö", "=?utf-8?q?a?= <a@b>", "=?x?q?a?= <a@b>", "a b@c", "a@ b", " a@b ",
	"1.2.3.4", "01.02.03.04", "1.2.3", "256.1.1.1", "::1", "::ffff:1.2.3.4", "fe80::1%eth0", "1::2::3", "10.0.0.0/8", "10.0.0.1/33", "::/0", "::/129", "010.0.0.0/8", "1.2.3.4/",
	"01:23:45:67:89:ab", "01-23-45-67-89-AB", "0123.4567.89ab", "01:23:45:67:89:ab:cd:ef", "01:23:45:67:89", "01:23-45:67:89:ab", "0123:4567:89ab",
	"123e4567-e89b-12d3-a456-426614174000", "123e4567e89b12d3a456426614174000", "123E4567-E89B-32D3-A456-426614174000", "123e4567-e89b-42d3-8456-426614174000",
	"123e4567-e89b-42d3-7456-426614174000", "123e4567-e89b-52d3-b456-426614174000", "123e4567-e89b-12d3-a456-42661417400",
	"0321751043", "978-0321751041", "0-321-75104-3", "080442957X", "0804429570", "9780321751042", "4111111111111111", "4111-1111-1111-1111", "4111111111111112", "x378282246310005",
	"123-45-6789", "123 45 6789", "123456789", "12345-67890", "#fff", "fff", "#ffff", "#FFaa00", "rgb(0,0,0)", "rgb( 255 , 1,9 )", "rgb(256,0,0)", "rgb(00,0,0)", "rgb(1,2)",
	"YWI=", "YWJj", "YQ==", "YR==", "Y===", "YWI", "Y-I=", "507f1f77bcf86cd799439011", "507f1f77bcf86cd79943901", "507f1f77bcf86cd79943901g",
	"2020-02-29", "2021-02-29", "2020-2-9", "2020-02-03T04:05:06Z", "2020-02-03t04:05:06z", "2020-02-03 04:05:06Z", "2020-02-03T24:00:00Z", "2020-02-03T04:05:06+01:00",
	"2020-02-03T04:05:06.123456789Z", "2020-02-03T04:05:06x1Z", "2020-02-03T04:05:06", "2020-02-03T23:59:60Z", "2020-02-03T04:05Z",
	"1h30m", "1.5h", "-2s", "3 weeks", "2 d", "1 fortnight", "in 5 minutes or 2 hours", "99999999999999999999 s", "5", "1µs", "7 wks", "10 sEcs",
	"name", "Name", "na.me", "-name", "aaaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffgggg", "aaaaaaaaaabbbbbbbbbbccccccccccddddddddddeeeeeeeeeeffffffffffgggg.h",
}

var known = []string{
	"bsonobjectid", "uri", "email", "hostname", "ipv4", "ipv6", "cidr", "mac", "uuid", "uuid3", "uuid4", "uuid5", "isbn", "isbn10", "isbn13", "creditcard", "ssn",
	"hexcolor", "rgbcolor", "byte", "password", "date", "duration", "date-time", "datetime", "k8s-short-name", "k8s-long-name", "int32", "unheard-of",
}

// formats is a schema with a list of texts for each format.
func formats() input {
	root := props{Type: "object", Properties: map[string]props{}}
	spec := props{Type: "object", Properties: map[string]props{}}
	objects := []map[string]any{}
	for _, format := range known {
		item := props{Type: "string", Format: format}
		spec.Properties[format] = props{Type: "array", Items: &apiextensionsv1.JSONSchemaPropsOrArray{Schema: &item}}
		list := []any{}
		for _, text := range texts {
			list = append(list, text)
		}
		objects = append(objects, map[string]any{
			"apiVersion": "example.com/v1", "kind": "Thing", "metadata": map[string]any{"name": "a", "namespace": "b"},
			"spec": map[string]any{format: list},
		})
	}
	root.Properties["spec"] = spec
	return input{schema: &root, objects: objects}
}
