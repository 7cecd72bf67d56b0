package ids

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// Of the responses to a library's adds and cancellations, one in lostResponseInterval is lost.
const lostResponseInterval = 12

// witness stands between one process and the brokers. It notes what a library hides from its application, but the
// oracle needs: when a job was fetched, and when its verdict was confirmed.
type witness struct {
	*run
	proxies   []*httptest.Server
	transport http.Transport
	isUsed    chan struct{} // closed at the first request
	use       sync.Once
	posts     atomic.Int64
	timeouts  atomic.Int64 // the failures at the time limit that a broker has confirmed

	// run.mu guards these. They have at most an entry for each job that the process has received.
	handouts    map[jobStart][]handout
	unconfirmed map[string]int // the index in the history's attempts, by receipt
}

// jobStart is what a handler can tell of its job.
type jobStart struct {
	Value, Position string
	Attempt         int
}

type handout struct {
	idoracle.Attempt
	receipt string
}

func newWitness(r *run) *witness {
	w := &witness{
		run: r, isUsed: make(chan struct{}), handouts: map[jobStart][]handout{}, unconfirmed: map[string]int{},
	}
	for _, addr := range r.httpAddrs {
		w.proxies = append(w.proxies, httptest.NewServer(http.HandlerFunc(
			func(to http.ResponseWriter, request *http.Request) { w.forward(addr, to, request) })))
	}
	return w
}

func (w *witness) urls() string {
	var all []string
	for _, proxy := range w.proxies {
		all = append(all, proxy.URL)
	}
	return strings.Join(all, ",")
}

func (w *witness) close() {
	for _, proxy := range w.proxies {
		proxy.CloseClientConnections()
		proxy.Close()
	}
	w.transport.CloseIdleConnections()
}

// forward breaks the connection if the broker does, so that the library meets the failure itself.
func (w *witness) forward(addr string, to http.ResponseWriter, from *http.Request) {
	w.use.Do(func() { close(w.isUsed) })
	breakIf := func(isBroken bool) {
		if isBroken {
			panic(http.ErrAbortHandler)
		}
	}
	asked, err := io.ReadAll(from.Body)
	breakIf(err != nil)
	request, route, began := from.Clone(from.Context()), path.Base(from.URL.Path), w.now()
	request.URL.Scheme, request.URL.Host, request.Body = "http", addr, io.NopCloser(bytes.NewReader(asked))
	request.Header.Del("Accept-Encoding")
	if route == "receive" { // The process may end before it starts the jobs, so no poll is exact.
		defer func() { w.noteFetch(w.queues[0].name, began, false, err) }()
	}
	response, err := w.transport.RoundTrip(request)
	breakIf(err != nil)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	breakIf(err != nil || route == "records" && w.posts.Add(1)%lostResponseInterval == 0)
	if response.StatusCode == http.StatusOK && (route == "receive" || route == "complete" || route == "fail") {
		w.note(route == "fail", began, asked, answer)
	}
	maps.Copy(to.Header(), response.Header)
	to.WriteHeader(response.StatusCode)
	_, _ = to.Write(answer) // The process may have been killed.
}

// note reads a poll, a completion or a failure.
func (w *witness) note(isFailure bool, began idoracle.Time, asked, answer []byte) {
	var request struct {
		Complete, Receipts []string
		Final              bool
		Reason             string
	}
	var response struct {
		Jobs    []polledJob
		Results []struct{ Result string }
	}
	if json.Unmarshal(asked, &request) != nil || json.Unmarshal(answer, &response) != nil {
		w.t.Errorf("%s has got the response %s", asked, answer)
	}
	ended, settled, verdict := w.now(), append(request.Complete, request.Receipts...), idoracle.Succeeds
	if request.Final {
		verdict = idoracle.IsRejected
	} else if isFailure {
		verdict = idoracle.Fails
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, r := range response.Results {
		at, ok := w.unconfirmed[settled[i]]
		if ok && w.history.Attempts[at].Verdict == verdict && (r.Result == "done" || r.Result == "repeated") {
			w.history.Attempts[at].Confirmed = ended
			delete(w.unconfirmed, settled[i])
			if strings.HasPrefix(request.Reason, "time limit") {
				w.timeouts.Add(1)
			}
		}
	}
	for _, j := range response.Jobs {
		a := idoracle.Attempt{Run: j.run(), Offset: j.Offset, Began: began, Ended: ended}
		start := jobStart{j.Value, a.Position, j.Attempt}
		w.handouts[start] = append(w.handouts[start], handout{a, j.Receipt})
	}
}

// take returns the latest handout of a job that a handler has started. Each can be started once.
func (w *witness) take(start jobStart) (_ idoracle.Attempt, receipt string, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := w.handouts[start]
	if len(all) == 0 {
		return idoracle.Attempt{}, "", false
	}
	last := all[len(all)-1]
	w.handouts[start] = all[:len(all)-1]
	return last.Attempt, last.receipt, true
}

// add puts an attempt into the history.
func (w *witness) add(receipt string, a idoracle.Attempt) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unconfirmed[receipt] = len(w.history.Attempts)
	w.history.Attempts = append(w.history.Attempts, a)
}
