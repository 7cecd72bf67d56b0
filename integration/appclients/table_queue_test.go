package appclients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// mainRun is the ID of the run that a script means if it names none.
const mainRun = "order-7"

// runQueue reads and changes a workflow queue over HTTP, without a library.
type runQueue struct {
	url, name  string
	identities sync.Map // by ID
}

// identity is what a run had when it was first seen, so a restart does not change it.
type identity struct {
	id        string
	label     string // empty for the main run, the data of a child, and otherwise the ID
	startedMs int64
}

type storedRun struct {
	ID, State, Reason string
	StartedMs         int64 `json:"started_ms"`
	Version, Round    int
	Values            []storedValue
}

type storedValue struct {
	Kind, Call, Name, State string
	Index, Sequence         int
	Data                    any
}

// call sends a GET request if body is nil.
func (q *runQueue) call(path string, body, into any) error {
	if body == nil {
		return q.send(http.MethodGet, path, nil, into)
	}
	text, _ := json.Marshal(body) // It has only maps, lists and strings.
	return q.send(http.MethodPost, path, text, into)
}

func (q *runQueue) remove() error { return q.send(http.MethodDelete, "topics/"+q.name, nil, nil) }

func (q *runQueue) send(method, path string, text []byte, into any) error {
	request, err := http.NewRequest(method, q.url+"/v1/"+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: waitMax}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s: %s: %s", path, response.Status, text)
	}
	if err != nil || into == nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// change sends one request for a run, and returns its result.
func (q *runQueue) change(request map[string]any) (string, error) {
	var response struct{ Results []struct{ Result string } }
	if err := q.call("queues/"+q.name+"/runs", map[string]any{"requests": []any{request}}, &response); err != nil {
		return "", err
	}
	return response.Results[0].Result, nil
}

func (q *runQueue) list() ([]storedRun, error) {
	var page struct{ Runs []storedRun }
	err := q.call("queues/"+q.name+"/runs", nil, &page)
	return page.Runs, err
}

func (q *runQueue) read(id string) (r storedRun, err error) {
	err = q.call("queues/"+q.name+"/run?values=true&id="+url.QueryEscape(id), nil, &r)
	return r, err
}

func (q *runQueue) identify(id string) (identity, error) {
	if known, ok := q.identities.Load(id); ok {
		return known.(identity), nil
	}
	r, err := q.read(id)
	if err != nil {
		return identity{}, err
	}
	who := identity{id: id, label: id, startedMs: r.StartedMs}
	for _, v := range r.Values {
		if v.Kind == "data" && strings.HasPrefix(id, "~") {
			who.label = fmt.Sprint(v.Data)
		}
	}
	if id == mainRun {
		who.label = ""
	}
	q.identities.Store(id, who)
	return who, nil
}

// describeAll returns a sorted line for each run and each value, without what may differ between libraries.
func (q *runQueue) describeAll() (lines []string, _ error) {
	runs, err := q.list()
	if err != nil {
		return nil, err
	}
	for _, listed := range runs {
		who, err := q.identify(listed.ID)
		if err != nil {
			return nil, err
		}
		r, err := q.read(listed.ID)
		if err != nil {
			return nil, err
		}
		prefix := strings.TrimPrefix(who.label+":", ":")
		lines = append(lines, fmt.Sprintf("%srun = %s, version %d, round %d", prefix, r.State, r.Version, r.Round))
		// A last failure is stored apart from its verdict only if a commit for another step comes between them.
		undecided := map[string]int{}
		for _, v := range r.Values {
			if data, _ := v.Data.(map[string]any); v.Kind == "failure" && data["last"] == true {
				undecided[v.Name]++
				continue
			}
			if v.Kind == "failure" || v.Kind == "deadline" {
				v.Index -= undecided[v.Name]
			}
			lines = append(lines, prefix+r.describe(v))
		}
	}
	slices.Sort(lines)
	return lines, nil
}

// describe returns "KIND CALL NAME #INDEX STATE = JSON", without the parts that are empty.
func (r storedRun) describe(v storedValue) string {
	words := []string{v.Kind, v.Call, v.Name, fmt.Sprint("#", v.Index), v.State}
	label := strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" || word == "#0" }), " ")
	if v.Kind == "deadline" {
		return label
	}
	data := withoutLanguage(v.Data)
	if outcome, _ := data.(map[string]any); v.Call == "wait" && outcome["signal"] != nil {
		// The order of the values within a commit is a library's own affair, and so are the sequences.
		for _, signal := range r.Values {
			if outcome["signal"] == float64(signal.Sequence) {
				data = map[string]any{signal.Kind + " " + signal.Name: signal.Data}
			}
		}
	}
	text, _ := json.Marshal(data) // It has come from JSON.
	return fmt.Sprintf("%s = %.300s", label, text)
}

var (
	languageClass = regexp.MustCompile(`\b(RuntimeError|Error|chronosdb\.\w+\.)(: )?`)
	timeoutText   = regexp.MustCompile(`TimeoutError: .*`)
)

// withoutLanguage removes tracebacks, the classes of the interpreters' errors, and the style of quotes.
func withoutLanguage(data any) any {
	fields, ok := data.(map[string]any)
	if !ok {
		return data
	}
	out := map[string]any{}
	for name, value := range fields {
		if text, isText := value.(string); isText && name == "error" {
			text = languageClass.ReplaceAllString(strings.ReplaceAll(text, `"`, "'"), "")
			out[name] = timeoutText.ReplaceAllString(text, "TimeoutError")
		} else if name != "traceback" {
			out[name] = withoutLanguage(value)
		}
	}
	return out
}

// jsonOrText reads a word of a script.
func jsonOrText(word string) any {
	if json.Valid([]byte(word)) {
		return json.RawMessage(word)
	}
	return word
}
