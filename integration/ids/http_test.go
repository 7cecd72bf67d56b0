package ids

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

type object map[string]any

// errNotSent means that the server cannot have received a request.
var errNotSent = errors.New("no connection")

// call sends a request to any broker. With a nil body, it is a GET.
func (r *run) call(rng *rand.Rand, path string, body object, into any) error {
	return r.callBroker(rng.IntN(len(r.httpAddrs)), requestMax, path, body, into)
}

// callBroker sends a request once: it has a connection of its own, so the transport never repeats it.
func (r *run) callBroker(broker int, timeout time.Duration, path string, body object, into any) error {
	conn, err := r.connect(r.httpAddrs[broker], timeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	method, text := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
	}
	if len(body) > 0 || strings.HasSuffix(path, "/redrive") { // Other routes without fields refuse a body.
		text, _ = json.Marshal(body) // It has only plain values.
	}
	request, err := http.NewRequest(method, "http://"+r.httpAddrs[broker]+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	transport := http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err = io.ReadAll(response.Body)
	switch {
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", response.Status, bytes.Join(bytes.Fields(text), []byte(" ")))
	case err != nil || into == nil:
		return err
	}
	return json.Unmarshal(text, into)
}

// connect returns a connection that fails after the timeout.
func (r *run) connect(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestMax)
	defer cancel()
	conn, err := r.dial(ctx, "tcp", addr)
	if err != nil {
		return nil, errors.Join(errNotSent, err)
	}
	_ = conn.SetDeadline(time.Now().Add(timeout)) // The next use reports a closed connection.
	return conn, nil
}

// post sends an operation once. isComplete judges the response in into.
func (r *run) post(rng *rand.Rand, s step, path string, body object, into any, isComplete func() bool) {
	broker := rng.IntN(len(r.httpAddrs))
	s.Door += fmt.Sprint(", broker ", broker+1)
	r.invoke("", s)
	switch err := r.callBroker(broker, r.timeout(rng), path, body, into); {
	case errors.Is(err, errNotSent):
		s.IsAborted = true
	case err != nil:
		s.Door += fmt.Sprintf(", %.160v", err)
	case isComplete():
		r.acknowledge(s)
	default:
		s.Door += fmt.Sprintf(", %+v", into)
	}
}

func (r *run) produceOverHTTP(rng *rand.Rand) {
	partition := r.pickPartition(rng)
	r.postRecord(rng, r.next(rng, "HTTP record", partition, false), partition)
}

// scheduleFields has the fields whose names differ from those of their headers.
var scheduleFields = map[string]string{"delay": "in", "expire-ts": "expire", "ts": "due"}

// anyPartition leaves the choice to the server.
const anyPartition = -1

func (r *run) postRecord(rng *rand.Rand, s step, partition int32) {
	schedule := object{}
	for name, value := range s.schedule {
		schedule[cmp.Or(scheduleFields[name], name)] = value
	}
	record := object{"value": s.payload}
	if !s.IsPlain {
		record["schedule"] = schedule
	}
	if partition != anyPartition {
		record["partition"], record["key"] = partition, s.key
	}
	if s.isTraced {
		record["headers"] = []object{{"name": traceHeader, "value": s.Value}}
	}
	if s.MessageID != "" {
		record["idempotency_key"] = s.MessageID
	}
	r.post(rng, s, "/v1/topics/"+topic+"/records", record, nil, func() bool { return true })
}

func (r *run) cancelOverHTTP(rng *rand.Rand) {
	s := r.next(rng, "HTTP command", 0, true)
	command := object{"topic": topic, "id": s.ID}
	if r.has(prefixes) && chance(rng, 65) {
		s.Kind, s.ID = idoracle.CancelPrefix, s.ID[:len(s.ID)-1]
		command = object{"topic": topic, "id_prefix": s.ID}
	}
	r.postCancel(rng, s, command)
}

func (r *run) postCancel(rng *rand.Rand, s step, command object) {
	var result struct {
		Cursor  string `json:"next_cursor"`
		Offline []string
	}
	r.post(rng, s, "/v1/schedules/cancel", command, &result, func() bool {
		return result.Cursor == "" && len(result.Offline) == 0
	})
}

// trigger asks for an extra run. That is no operation of the history: the run belongs to the record.
func (r *run) trigger(rng *rand.Rand) {
	r.plan.mu.Lock()
	n := r.plan.live[rng.IntN(liveIDs)]
	r.plan.mu.Unlock()
	if n == nil {
		return
	}
	var result struct{ Done bool }
	began := r.now()
	command := object{"topic": topic, "id": n.id, "idempotency_key": fmt.Sprint(extraRunPrefix, int64(began))}
	err := r.call(rng, "/v1/schedules/trigger", command, &result)
	if result.Done || err != nil && !errors.Is(err, errNotSent) && !strings.HasPrefix(err.Error(), "4") {
		text := fmt.Sprintf("trigger: ended at %.6f, error %.80v", r.now().Seconds(), err)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.history.Notes = append(r.history.Notes, idoracle.Note{ID: n.id, Text: text, At: began})
	}
}
