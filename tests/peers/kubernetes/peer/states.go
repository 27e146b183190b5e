package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// story is something that controllers have to deal with: requests, and the states in which objects settle afterwards.
type story struct {
	// Name says what it is about; no two of a file have the same.
	Name  string `json:"name"`
	Steps []step `json:"steps"`
}

// step is one request, or a look at what has become of everything before it.
type step struct {
	Method string `json:"method,omitempty"`
	Path   string `json:"path,omitempty"`
	// Body may have `<uid of PATH>` for the id of an object, and `<now>` for the time.
	Body string `json:"body,omitempty"`
	// Each is the path of a list: as soon as everything has settled, the request is sent for each of its objects, whose name `<name>`
	// stands for; one may be gone by its turn. First is for how many of them; 0 for all.
	Each  string `json:"each,omitempty"`
	First int    `json:"first,omitempty"`
	// Times is how often the request is sent; `<n>` counts from 1.
	Times int `json:"times,omitempty"`
	// After is how many seconds controllers let pass before they act on this; most act at once.
	After int `json:"after,omitempty"`
	// Seen holds what is there by path, null for what is not. A path with `#` ends in the place of a part of the object, and one with
	// `#/items/*/` in those of some parts of each object in a list, with commas between them; their order is that of their texts.
	Seen map[string]json.RawMessage `json:"seen,omitempty"`
}

// quiet is how long nothing may be written before a state counts as settled.
const quiet = 2 * time.Second

// recordStates tells the stories of a file to a server beside which controllers run, and writes the states into it.
func recordStates(with programs, port int, controllers, path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var stories []story
	strict := json.NewDecoder(bytes.NewReader(text))
	strict.DisallowUnknownFields()
	if err := strict.Decode(&stories); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	s, err := start(with, port, nil)
	if err != nil {
		return err
	}
	defer s.stop()
	if err := settle(s); err != nil {
		return err
	}
	var flags []string
	if slices.Contains(strings.Split(controllers, ","), autoscaler) {
		metrics, err := serveMetrics(s)
		if err != nil {
			return err
		}
		defer metrics.Close()
		flags = append(flags, "--horizontal-pod-autoscaler-sync-period="+autoscalerPeriod)
	}
	if err := s.manage(with.manager, controllers, "10.244.0.0/22,fd00:10:244::/62", flags...); err != nil {
		return err
	}
	admin, err := newClient(s, "admin")
	if err != nil {
		return err
	}
	for _, one := range stories {
		for i := range one.Steps {
			if err := one.Steps[i].take(s, admin); err != nil {
				return fmt.Errorf("%s: %s: %w\n%s", path, one.Name, err, s.logs())
			}
		}
	}
	text, err = written(stories)
	if err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}

// written has a line for each request, and one for each path that is looked at.
func written(stories []story) ([]byte, error) {
	var failure error
	text := func(value any) string {
		var out bytes.Buffer
		writer := json.NewEncoder(&out)
		writer.SetEscapeHTML(false)
		failure = errors.Join(failure, writer.Encode(value))
		return strings.TrimSpace(out.String())
	}
	var all []string
	for _, story := range stories {
		var steps []string
		for _, one := range story.Steps {
			var seen []string
			for _, path := range slices.Sorted(maps.Keys(one.Seen)) {
				seen = append(seen, text(path)+":"+text(one.Seen[path]))
			}
			one.Seen = nil
			line := text(one)
			if seen != nil {
				line = strings.Replace(strings.TrimSuffix(line, "}")+",", "{,", "{", 1) + "\"seen\":{\n" + strings.Join(seen, ",\n") + "}}"
			}
			steps = append(steps, line)
		}
		all = append(all, "{\"name\":"+text(story.Name)+",\"steps\":[\n"+strings.Join(steps, ",\n")+"]}")
	}
	return []byte("[\n" + strings.Join(all, ",\n") + "\n]\n"), failure
}

func (one *step) take(s *servers, client *client) error {
	switch {
	case one.Each != "":
		return one.sendEach(s, client)
	case one.Method != "":
		for n := 1; n <= max(one.Times, 1); n++ {
			if err := one.send(client, "<n>", strconv.Itoa(n)); err != nil {
				return err
			}
		}
		return nil
	}
	time.Sleep(time.Duration(one.After) * time.Second)
	if err := s.awaitQuiet(); err != nil {
		return err
	}
	for path := range one.Seen {
		found, err := look(s, client, path)
		if err != nil {
			return err
		}
		one.Seen[path] = json.RawMessage(found)
	}
	return nil
}

// sendEach sends the request for objects of a list.
func (one *step) sendEach(s *servers, client *client) error {
	if err := s.awaitQuiet(); err != nil {
		return err
	}
	var list struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	if err := client.get(one.Each, "application/json", &list); err != nil {
		return err
	}
	if one.First > 0 {
		list.Items = list.Items[:min(one.First, len(list.Items))]
	}
	for _, item := range list.Items {
		if err := one.send(client, "<name>", item.Metadata.Name); err != nil {
			return err
		}
	}
	return nil
}

// send sends the request, in which a text stands for another.
func (one *step) send(client *client, old, new string) error {
	named := strings.NewReplacer(old, new, "<now>", time.Now().UTC().Format(time.RFC3339))
	what := request{Method: one.Method, Path: named.Replace(one.Path), Headers: map[string]string{"Content-Type": "application/json"}}
	if what.Method == http.MethodPatch {
		what.Headers["Content-Type"] = "application/merge-patch+json"
	}
	var failure error
	what.Body = idOf.ReplaceAllStringFunc(named.Replace(one.Body), func(found string) string {
		var object struct{ Metadata struct{ UID string } }
		failure = errors.Join(failure, client.get(idOf.FindStringSubmatch(found)[1], "application/json", &object))
		return object.Metadata.UID
	})
	if failure != nil {
		return failure
	}
	got, err := client.send(what)
	isGone := one.Each != "" && got != nil && got.Status == http.StatusNotFound
	if err == nil && got.Status >= 300 && !isGone {
		err = fmt.Errorf("%s %s: %d %s", what.Method, what.Path, got.Status, got.Body)
	}
	return err
}

var idOf = regexp.MustCompile(`<uid of ([^>]+)>`)

// generated finds the end that the server gives a name.
var generated = regexp.MustCompile(`-[bcdfghjklmnpqrstvwxz2456789]{5}\b`)

func look(s *servers, client *client, path string) (string, error) {
	masked := func(text []byte) string { return generated.ReplaceAllString(mask(string(text), s), "-<any>") }
	path, part, _ := strings.Cut(path, "#")
	got, err := client.send(request{Method: "GET", Path: path, Headers: map[string]string{"Accept": "application/json"}})
	switch {
	case err != nil:
		return "", err
	case got.Status == http.StatusNotFound:
		return "null", nil
	case got.Status != http.StatusOK:
		return "", fmt.Errorf("GET %s: %d %s", path, got.Status, got.Body)
	}
	part, parts, isOfEach := strings.Cut(part, "/*/")
	found, err := pick(json.RawMessage(got.Body), part)
	if err != nil || !isOfEach {
		return masked(found), err
	}
	var items []json.RawMessage
	if err := json.Unmarshal(found, &items); err != nil {
		return "", err
	}
	texts := []string{}
	for _, item := range items {
		seen := map[string]json.RawMessage{}
		for _, part := range strings.Split(parts, ",") {
			found, err := pick(item, part)
			if err != nil {
				return "", err
			}
			if string(found) != "null" {
				seen[part] = found
			}
		}
		text, err := json.Marshal(seen)
		if err != nil {
			return "", err
		}
		texts = append(texts, masked(text))
	}
	slices.Sort(texts)
	if strings.Contains(path, "/events") {
		// How often something is told depends on who is how fast.
		texts = slices.Compact(texts)
	}
	return "[" + strings.Join(texts, ",") + "]", nil
}

// pick finds a part of an object, null where it has none.
func pick(found json.RawMessage, part string) ([]byte, error) {
	for _, name := range strings.Split(strings.Trim(part, "/"), "/") {
		if name == "" {
			continue
		}
		var fields map[string]json.RawMessage
		var items []json.RawMessage
		if at, err := strconv.Atoi(name); err == nil && json.Unmarshal(found, &items) == nil && at < len(items) {
			found = items[at]
			continue
		}
		if len(items) == 0 {
			if err := json.Unmarshal(found, &fields); err != nil {
				return nil, err
			}
		}
		if found = fields[name]; found == nil {
			return []byte("null"), nil
		}
	}
	var short bytes.Buffer
	err := json.Compact(&short, found)
	return short.Bytes(), err
}

// awaitQuiet waits until nothing has been written for a while.
func (s *servers) awaitQuiet() error {
	since, last := time.Now(), int64(0)
	for deadline := time.Now().Add(startWait); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		_, now, err := registry(s.Etcd, 1<<62)
		if err != nil {
			return err
		}
		if now != last {
			since, last = time.Now(), now
		}
		if time.Since(since) >= quiet {
			return nil
		}
	}
	return errors.New("something is written again and again")
}
