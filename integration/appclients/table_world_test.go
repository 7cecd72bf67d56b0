package appclients

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// world stands between a worker and the server, and is also what the steps act on. It records their effects, and
// obeys the lines `on` of the script. The interpreters thus inject no faults of their own.
type world struct {
	*runQueue
	web    *httptest.Server
	report func(format string, args ...any)

	mu       sync.Mutex
	rules    map[string]*eventRule
	happened map[string]chan struct{} // is closed at the first event of its name
	effects  []string                 // since the last expectation
	receipts []string                 // of all jobs so far
	worker   *interpreter
}

type eventRule struct {
	scriptLine
	skips, times int
}

func newWorld(q *runQueue, report func(string, ...any)) *world {
	w := &world{runQueue: q, report: report, rules: map[string]*eventRule{}, happened: map[string]chan struct{}{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /effect", w.serveEffect)
	mux.HandleFunc("/", w.forward)
	w.web = httptest.NewServer(mux)
	return w
}

func (w *world) setRule(l scriptLine) {
	rule := &eventRule{scriptLine: l, times: -1}
	rule.skips, _ = strconv.Atoi(l.Options["skip"]) // It is 0 if absent.
	if times, err := strconv.Atoi(l.Options["times"]); err == nil {
		rule.times = times
	} else if l.has("kill") || l.has("drop") || l.has("lose") || l.has("signal") {
		rule.times = 1
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rules[l.Args[0]] = rule
}

// latch needs the lock.
func (w *world) latch(event string) chan struct{} {
	if w.happened[event] == nil {
		w.happened[event] = make(chan struct{})
	}
	return w.happened[event]
}

// note records an event, and returns the line that applies to it, which may be empty.
func (w *world) note(event, effect string) (l scriptLine, worker *interpreter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if effect != "" {
		w.effects = append(w.effects, effect)
	}
	select {
	case <-w.latch(event):
	default:
		close(w.latch(event))
	}
	switch rule := w.rules[event]; {
	case rule == nil || rule.times == 0:
	case rule.skips > 0:
		rule.skips--
	default:
		rule.times--
		l = rule.scriptLine
	}
	return l, w.worker
}

// happen records an event of a run, does what the script says, and returns that line.
func (w *world) happen(ctx context.Context, id, event, effect string) scriptLine {
	l, worker := w.note(event, effect)
	check := func(err error) {
		if err != nil && ctx.Err() == nil {
			w.report("%s: %v", l.place, err)
		}
	}
	if l.has("until") {
		for other := range strings.SplitSeq(l.Options["until"], ",") {
			check(w.await(ctx, other))
		}
	}
	if l.has("signal") {
		name, data, _ := strings.Cut(l.Options["signal"], ":")
		_, err := w.change(map[string]any{"op": "signal", "id": id, "name": name, "data": jsonOrText(data)})
		check(err)
	}
	if l.has("cancel") {
		_, err := w.change(map[string]any{"op": "cancel", "id": mainRun, "reason": "withdrawn"})
		check(err)
	}
	if l.has("lose") {
		check(w.expireLock())
	}
	if l.has("slow") { // Time limits keep to the real time.
		duration, err := time.ParseDuration(l.Options["slow"])
		check(err)
		select {
		case <-time.After(duration):
		case <-ctx.Done():
		}
	}
	if l.has("kill") {
		worker.kill()
		<-ctx.Done()
	}
	return l
}

func (w *world) await(ctx context.Context, event string) error {
	w.mu.Lock()
	latch := w.latch(event)
	w.mu.Unlock()
	select {
	case <-latch:
		return nil
	case <-ctx.Done():
		return nil
	case <-time.After(settleMax):
		return fmt.Errorf("%s has not happened", event)
	}
}

// expireLock fails the last job, as the end of its lock would after some seconds of real time.
func (w *world) expireLock() error {
	w.mu.Lock()
	receipt := w.receipts[len(w.receipts)-1]
	w.mu.Unlock()
	return w.call("shares/"+w.name+"/fail", map[string]any{"receipts": []string{receipt}, "reason": "lost"}, nil)
}

// serveEffect is the function of each step and undo. The response tells the interpreter what to return or raise.
func (w *world) serveEffect(out http.ResponseWriter, r *http.Request) {
	var call struct {
		ID, Name  string
		Attempt   int
		Arguments []any // nil for a function without any
		IsMark    bool  `json:"mark"`
	}
	body, err := io.ReadAll(r.Body) // Only then does the context end with the connection.
	if err != nil || json.Unmarshal(body, &call) != nil {
		return // The worker was killed.
	}
	who, err := w.identify(call.ID)
	if err != nil {
		w.report("%s: %v", call.Name, err)
	}
	event := strings.TrimPrefix(who.label+":"+call.Name, ":")
	effect := event
	if call.Attempt > 1 {
		effect += fmt.Sprint("#", call.Attempt)
	}
	if call.Arguments != nil {
		var texts []string
		for _, argument := range call.Arguments {
			texts = append(texts, w.describeArgument(who, call.Name, argument))
		}
		effect += "(" + strings.Join(texts, " ") + ")"
	}
	if call.IsMark {
		effect = ""
	}
	l := w.happen(r.Context(), call.ID, event, effect)
	verdict := map[string]string{
		"value": strings.ToUpper(event), "raise": l.Options["raise"], "delay": l.Options["delay"], "as": l.Options["as"],
	}
	if size, err := strconv.Atoi(l.Options["bytes"]); err == nil {
		verdict["value"] = strings.Repeat("x", size)
	}
	_ = json.NewEncoder(out).Encode(verdict) // The worker may have given up.
}

// roundsMax bounds the search for the round of a step's key.
const roundsMax = 10

// describeArgument computes each key by the design's formula, so that all libraries must have the same.
func (w *world) describeArgument(who identity, step string, argument any) string {
	if argument == nil {
		return ""
	}
	for round := range roundsMax {
		hash := sha256.New()
		for _, part := range []string{w.name, who.id, fmt.Sprint(who.startedMs), fmt.Sprint(round), step} {
			fmt.Fprintf(hash, "%d:%s", len(part), part)
		}
		if argument == fmt.Sprintf("%x", hash.Sum(nil)[:16]) {
			return fmt.Sprint("key of round ", round)
		}
	}
	return fmt.Sprint(argument)
}

// forward passes a request on to the server. Each part of a commit is an event before that, and one after it.
func (w *world) forward(out http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || !w.announce(r.Context(), "sending", body) {
		hangUp(out)
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.Header.Del("Accept-Encoding")
	proxy := httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host, _ = strings.Cut(w.url, "://") },
		ModifyResponse: func(response *http.Response) error {
			text, err := io.ReadAll(response.Body)
			err = errors.Join(err, response.Body.Close())
			response.Body = io.NopCloser(bytes.NewReader(text))
			if strings.HasSuffix(r.URL.Path, "/receive") {
				w.noteJobs(text)
			}
			if !w.announce(r.Context(), "sent", body) {
				return io.EOF
			}
			return err
		},
		ErrorHandler: func(out http.ResponseWriter, _ *http.Request, _ error) { hangUp(out) },
	}
	proxy.ServeHTTP(out, r)
}

// announce reports whether the exchange goes on.
func (w *world) announce(ctx context.Context, when string, request []byte) bool {
	for _, part := range partsOfCommits(request) {
		if l := w.happen(ctx, part.id, when+" "+part.name, ""); l.has("kill") || l.has("drop") {
			return false
		}
	}
	return true
}

func hangUp(out http.ResponseWriter) {
	if conn, _, err := http.NewResponseController(out).Hijack(); err == nil {
		conn.Close()
	}
}

func (w *world) noteJobs(response []byte) {
	var polled struct{ Jobs []received }
	_ = json.Unmarshal(response, &polled) // An error has no jobs.
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, job := range polled.Jobs {
		w.receipts = append(w.receipts, job.Receipt)
	}
}

type commitPart struct{ id, name string }

// partsOfCommits names each value as "KIND NAME", and also the fields that end a turn or a round.
func partsOfCommits(body []byte) (parts []commitPart) {
	var request struct {
		Commits []struct {
			ID                    string
			Values                []struct{ Kind, Name string }
			Restart, End, Suspend json.RawMessage
		}
	}
	_ = json.Unmarshal(body, &request) // Other requests have no commits.
	for _, c := range request.Commits {
		for _, v := range c.Values {
			parts = append(parts, commitPart{c.ID, v.Kind + " " + v.Name})
		}
		for name, field := range map[string][]byte{"restart": c.Restart, "end": c.End, "suspend": c.Suspend} {
			if field != nil {
				parts = append(parts, commitPart{c.ID, name})
			}
		}
	}
	return parts
}

func (w *world) setWorker(worker *interpreter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.worker = worker
}

func (w *world) turns() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.receipts)
}

func (w *world) takeEffects() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	effects := slices.Clone(w.effects)
	w.effects = nil
	return effects
}
