package health

import (
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
)

// Probes answers probes, and people who ask how a server is. It begins as "starting"; only who
// starts and stops the server writes it.
//
// A probe restarts a server that answers 503 at /health or /health/live, and sends no clients to
// one that does so at /health/ready. So 503 means there that a restart mends it, or that the server
// is on its way; all else that is wrong comes with 200, as text.
type Probes struct {
	ready   atomic.Bool
	state   atomic.Pointer[string]        // why it is not ready
	watcher atomic.Pointer[Watcher]       // nil before it serves
	unready atomic.Pointer[func() string] // see UnreadyWhile
}

// NewProbes returns those of a server that is starting.
func NewProbes() *Probes {
	p := &Probes{}
	p.NotReady("starting")
	return p
}

// NotReady makes /health answer 503 with the state.
func (p *Probes) NotReady(state string) {
	p.state.Store(&state)
	p.ready.Store(false)
}

// Serves makes /health answer by what the watcher sees.
func (p *Probes) Serves(w *Watcher) {
	p.watcher.Store(w)
	p.ready.Store(true)
}

// UnreadyWhile makes /health/ready, and only that route, respond with 503 while reason returns a
// text. reason must not block.
func (p *Probes) UnreadyWhile(reason func() string) { p.unready.Store(&reason) }

// Register adds the routes.
func (p *Probes) Register(mux *http.ServeMux) {
	mux.Handle("GET /health", p)
	mux.HandleFunc("GET /health/ready", p.serveReady)
	mux.HandleFunc("GET /health/live", p.serveLive)
	mux.HandleFunc("GET /health/details", p.serveDetails)
}

// The words of /health, once clients are served.
const (
	wordOK       = "OK"
	wordDegraded = "degraded"
)

// ServeHTTP answers OK while all is well. Else "degraded" comes next, and a line for each condition
// that holds, the worst first. The OK stays: who looks for it goes on sending clients, which are
// served. It is not there where a restart helps, nor until the server serves.
func (p *Probes) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	if !p.ready.Load() {
		answerProbe(w, false, *p.state.Load())
		return
	}
	holding := p.watcher.Load().Now().holding
	if len(holding) == 0 {
		answerProbe(w, true, wordOK)
		return
	}
	text, serves := wordDegraded, holding[0].Level < condition.Stuck
	if serves {
		text = wordOK + "\n" + wordDegraded
	}
	for _, c := range holding {
		text += "\n" + Line(c)
	}
	answerProbe(w, serves, text)
}

// Line says of a condition what is so and what to do.
func Line(c condition.Condition) string {
	return fmt.Sprintf("%s: %s; %s", c.Name, c.What, c.Do)
}

// serveReady reports whether clients should be sent here, and another broker may be stopped.
func (p *Probes) serveReady(w http.ResponseWriter, _ *http.Request) {
	if ready := p.ready.Load(); !ready {
		answerProbe(w, false, *p.state.Load())
		return
	}
	if unready := p.unready.Load(); unready != nil {
		if reason := (*unready)(); reason != "" {
			answerProbe(w, false, reason)
			return
		}
	}
	answerProbe(w, true, wordOK)
}

// serveLive answers whether to leave the process alone. It waits for nothing, and a server that
// recovers for long is alive.
func (p *Probes) serveLive(w http.ResponseWriter, _ *http.Request) {
	watcher := p.watcher.Load()
	if watcher == nil || !p.ready.Load() {
		answerProbe(w, true, wordOK)
		return
	}
	if watcher.isStuck() {
		answerProbe(w, false, "stuck: the server cannot even look after itself; start it again")
		return
	}
	for _, c := range watcher.last.Load().holding {
		if c.Level == condition.Stuck {
			answerProbe(w, false, Line(c))
			return
		}
	}
	answerProbe(w, true, wordOK)
}

func answerProbe(w http.ResponseWriter, ok bool, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	fmt.Fprintln(w, text)
}
