package runload

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/runoracle"
)

// Of the responses to a library's commits, one in lostResponseInterval is lost.
const lostResponseInterval = 60

// Witness stands between the brokers and one process with a library's worker. It adds the jobs and
// the commits to the history, and it is the function of every step.
//
// The process gets Settings. It numbers its jobs by their header "witness". For each attempt it
// connects to the port, sends a stepCall as a line of JSON, and reads a stepReply.
type Witness struct {
	q       *Queue
	version int
	seed    uint64
	// endsWorker gets the kind "step" or "undo", and reports whether the process has just ended.
	endsWorker func(kind string) bool

	proxies   []*httptest.Server
	transport http.Transport
	steps     net.Listener
	handlers  sync.WaitGroup
	commits   atomic.Int64

	// q.mu guards these. They have an entry for each job that the process has received.
	jobs     []*runoracle.View
	receipts map[string]*witnessed
}

type witnessed struct {
	view  *runoracle.View
	round int
}

type stepCall struct {
	Job, Round int
	Name       string
	Argument   json.RawMessage
}

type stepReply struct {
	Fate   runoracle.Fate  `json:"fate"`
	Result json.RawMessage `json:"result"`
}

// NewWitness returns a witness for a worker with a version. The caller must close it.
func (q *Queue) NewWitness(
	rng *rand.Rand, version int, endsWorker func(kind string) bool,
) (*Witness, error) {
	steps, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	w := &Witness{
		q: q, version: version, seed: rng.Uint64(), endsWorker: endsWorker, steps: steps,
		receipts: map[string]*witnessed{},
	}
	for _, addr := range q.HTTPAddrs {
		w.proxies = append(w.proxies, httptest.NewServer(http.HandlerFunc(
			func(to http.ResponseWriter, from *http.Request) { w.forward(addr, to, from) })))
	}
	rng.Shuffle(len(w.proxies),
		func(i, j int) { w.proxies[i], w.proxies[j] = w.proxies[j], w.proxies[i] })
	w.handlers.Go(func() {
		for n := uint64(0); ; n++ {
			conn, err := steps.Accept()
			if err != nil {
				return
			}
			w.handlers.Go(func() { w.runStep(rand.New(rand.NewPCG(w.seed, n)), conn) })
		}
	})
	return w, nil
}

// Settings returns the JSON that tells the process what to do.
func (w *Witness) Settings() string {
	var urls []string
	for _, proxy := range w.proxies {
		urls = append(urls, proxy.URL)
	}
	own := maps.Clone(workflows)
	maps.DeleteFunc(own, func(_ string, one runoracle.Workflow) bool { return one.Since > w.version })
	_, port, _ := net.SplitHostPort(w.steps.Addr().String())
	text, _ := json.Marshal(object{ // All of it is plain data.
		"urls": strings.Join(urls, ","), "port": json.Number(port), "queue": w.q.Name, "workflows": own,
		"version": w.version, "attempts": attemptsMax, "children": children, "concurrency": workers,
		"timer_max_ms": timerMaxMs,
	})
	return string(text)
}

// Close waits for the steps and the requests of a process that has ended.
func (w *Witness) Close() {
	_ = w.steps.Close() // Only Accept is interested.
	w.handlers.Wait()
	for _, proxy := range w.proxies {
		proxy.CloseClientConnections()
		proxy.Close()
	}
	w.transport.CloseIdleConnections()
}

func (w *Witness) runStep(rng *rand.Rand, conn net.Conn) {
	defer func() { _ = conn.Close() }() // The process may have ended.
	// Closing the connection with an unread line end would reset it, and so fail the step.
	line, err := bufio.NewReader(conn).ReadBytes('\n')
	if err != nil {
		return
	}
	var call stepCall
	w.decode(line, &call)
	var job *runoracle.View
	w.q.locked(func() { job = w.jobs[call.Job] })
	step := runoracle.Step{Name: call.Name, Round: call.Round, Argument: call.Argument}
	if step = w.q.attempt(rng, job, step, w.endsWorker); step.Fate != "" {
		reply := stepReply{step.Fate, json.RawMessage(uniqueData(rng))}
		_ = json.NewEncoder(conn).Encode(reply) // The process may have ended.
	}
}

// forward breaks the connection if the broker does, so that the library meets the failure itself.
func (w *Witness) forward(addr string, to http.ResponseWriter, from *http.Request) {
	asked, err := io.ReadAll(from.Body)
	if err != nil {
		hangUp(to)
		return
	}
	request, route, sent := from.Clone(from.Context()), path.Base(from.URL.Path), time.Now()
	request.URL.Scheme, request.URL.Host = "http", addr
	request.Body = io.NopCloser(bytes.NewReader(asked))
	request.Header.Del("Accept-Encoding")
	if route == "fail" {
		w.noteFailure(asked)
	}
	var answer, success []byte
	response, err := w.transport.RoundTrip(request)
	if err == nil {
		answer, err = io.ReadAll(response.Body)
		_ = response.Body.Close() // All of it is read.
	}
	if err == nil && response.StatusCode == http.StatusOK {
		success = answer
	}
	isLost := false
	if route == "commit" {
		w.noteCommits(sent, asked, success)
		isLost = w.commits.Add(1)%lostResponseInterval == 0
	} else if route == "receive" && success != nil {
		answer = w.noteJobs(sent, success)
	}
	if err != nil || isLost {
		hangUp(to)
		return
	}
	maps.Copy(to.Header(), response.Header)
	to.Header().Set("Content-Length", strconv.Itoa(len(answer)))
	to.WriteHeader(response.StatusCode)
	_, _ = to.Write(answer) // The process may have ended.
}

func hangUp(to http.ResponseWriter) {
	if conn, _, err := http.NewResponseController(to).Hijack(); err == nil {
		_ = conn.Close() // The process may have ended.
	}
}

func (w *Witness) decode(text []byte, into any) {
	if err := json.Unmarshal(text, into); err != nil {
		w.q.t.Errorf("the witness cannot read %.300s: %v", text, err)
	}
}

// noteJobs returns the response with a header for each job.
func (w *Witness) noteJobs(asked time.Time, answer []byte) []byte {
	var got struct{ Jobs []Job }
	w.decode(answer, &got)
	if len(got.Jobs) == 0 {
		return answer
	}
	var fields map[string]json.RawMessage
	var jobs []map[string]json.RawMessage
	w.decode(answer, &fields)
	w.decode(fields["jobs"], &jobs)
	for i, j := range got.Jobs {
		view := &runoracle.View{Run: j.Run, Asked: asked, Offset: j.Offset, Worker: w.version}
		w.q.noteJob(view)
		w.q.locked(func() {
			jobs[i]["headers"] = []byte(`[{"name":"witness","value":"` + strconv.Itoa(len(w.jobs)) + `"}]`)
			w.jobs, w.receipts[j.Receipt] = append(w.jobs, view), &witnessed{view, view.Round}
		})
	}
	fields["jobs"], _ = json.Marshal(jobs) // All of it was JSON.
	answer, _ = json.Marshal(fields)
	return answer
}

// noteCommits gets no answer if the request has failed.
func (w *Witness) noteCommits(sent time.Time, asked, answer []byte) {
	var request struct {
		Commits []struct {
			Receipt, Revision, Failure string
			Values                     []runoracle.Value
			CancelsChildren            bool `json:"cancel_children"`
			Suspend                    *struct{ Timers []runoracle.Timer }
			End                        struct{ State string }
			Restart                    struct{ Data json.RawMessage }
		}
	}
	var got Results
	w.decode(asked, &request)
	if answer != nil {
		w.decode(answer, &got)
	}
	for i, one := range request.Commits {
		if one.Failure != "" { // It changes only the run's reason.
			continue
		}
		c := runoracle.Commit{
			Values: one.Values, CancelsChildren: one.CancelsChildren, End: one.End.State,
			Restart: one.Restart.Data, Revision: one.Revision, Sent: sent, Answered: time.Now(),
		}
		if one.Suspend != nil {
			c.Suspends, c.Timers = true, one.Suspend.Timers
		}
		var job *witnessed
		w.q.locked(func() {
			job = w.receipts[one.Receipt]
			c.Job, c.Round = job.view, job.round
		})
		if answer != nil {
			w.q.noteResult(&c, got.Results[i])
		}
		if c.IsAcknowledged && c.Restart != nil {
			w.q.locked(func() { job.round++ })
		}
		w.q.noteCommit(c)
	}
}

func (w *Witness) noteFailure(asked []byte) {
	var request struct {
		Receipt, Reason string
		Receipts        []string
		Final           bool
	}
	w.decode(asked, &request)
	for _, receipt := range append(strings.Fields(request.Receipt), request.Receipts...) {
		var job *runoracle.View
		w.q.locked(func() {
			job = w.receipts[receipt].view
			job.IsFailed, job.IsFinal, job.Failure = true, request.Final, request.Reason
		})
		if request.Final {
			w.q.record(runoracle.Unknown, &runoracle.Request{Op: "fail", ID: job.ID, Sent: time.Now()})
		} else {
			w.q.t.Logf("a job of run %s has failed: %.300s", job.ID, request.Reason)
			w.q.Note("failed job")
		}
	}
}
