package health

import (
	"fmt"
	"net/http"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
)

// Probes serves the health routes. Its initial state is "starting", and only the server's startup
// and shutdown code changes the state.
//
// An orchestrator restarts a server that responds with 503 on /health or /health/live, and routes
// no clients to a server that does so on /health/ready. /health therefore responds with 503 only if
// a restart would help, or if the server is starting or stopping. It reports all other problems in
// the body of a 200 response.
type Probes struct {
	ready   atomic.Bool
	state   atomic.Pointer[func() string] // why the server is not ready
	watcher atomic.Pointer[Watcher]       // nil until Ready is called
	unready atomic.Pointer[func() string] // see UnreadyWhile
	behind  atomic.Pointer[func() string] // see OutOfSyncWhile
	cutOff  atomic.Pointer[func() string] // see IsolatedWhile
}

// NewProbes returns Probes in the state "starting".
func NewProbes() *Probes {
	p := &Probes{}
	p.NotReady("starting")
	return p
}

// NotReady makes /health and /health/ready respond with 503 and the given state.
func (p *Probes) NotReady(state string) { p.Waiting(func() string { return state }) }

// Waiting is like NotReady, for a state that changes. state must not block.
func (p *Probes) Waiting(state func() string) {
	p.state.Store(&state)
	p.ready.Store(false)
}

// Ready marks the server as serving. The routes then report the watcher's results.
func (p *Probes) Ready(w *Watcher) {
	p.watcher.Store(w)
	p.ready.Store(true)
}

// UnreadyWhile makes /health/ready, /health/serving and /health/synced respond with 503 while
// reason returns a text. reason must not block.
func (p *Probes) UnreadyWhile(reason func() string) { p.unready.Store(&reason) }

// OutOfSyncWhile is like UnreadyWhile, but affects only /health/synced.
func (p *Probes) OutOfSyncWhile(reason func() string) { p.behind.Store(&reason) }

// IsolatedWhile is like UnreadyWhile, but affects only /health/serving and /health/synced.
func (p *Probes) IsolatedWhile(reason func() string) { p.cutOff.Store(&reason) }

// Register adds the routes.
func (p *Probes) Register(mux *http.ServeMux) {
	mux.Handle("GET /health", p)
	mux.Handle("GET /health/ready", probe(p.readiness))
	mux.Handle("GET /health/serving", probe(p.serving))
	mux.Handle("GET /health/synced", probe(p.synced))
	mux.Handle("GET /health/live", probe(p.liveness))
	mux.HandleFunc("GET /health/details", p.serveDetails)
}

// StatusOnly returns a handler for the probes that leaves out the reasons, which can name
// topics, groups and files.
func (p *Probes) StatusOnly() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /health", withoutReasons(p.health))
	mux.Handle("GET /health/ready", withoutReasons(p.readiness))
	mux.Handle("GET /health/serving", withoutReasons(p.serving))
	mux.Handle("GET /health/synced", withoutReasons(p.synced))
	mux.Handle("GET /health/live", withoutReasons(p.liveness))
	return mux
}

// probe returns the result of a health route and the body of its response.
type probe func() (ok bool, text string)

func withoutReasons(full probe) probe {
	return func() (bool, string) {
		switch ok, text := full(); {
		case !ok:
			return false, wordUnavailable
		case text == wordOK:
			return true, wordOK
		default:
			return true, wordOK + "\n" + wordDegraded
		}
	}
}

// wordUnavailable replaces the reason of a failed probe.
const wordUnavailable = "unavailable"

// Keywords in the /health response of a server that is serving.
const (
	wordOK       = "OK"
	wordDegraded = "degraded"
)

// ServeHTTP serves /health. A healthy server responds with "OK". If conditions are active,
// "degraded" follows, and then one line for each condition, the most severe first. "OK" remains in
// that case, so that a load balancer that matches it keeps routing clients here. "OK" is omitted
// only if a condition is Stuck or the server is not serving.
func (p *Probes) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	probe(p.health).ServeHTTP(w, r)
}

func (p *Probes) health() (bool, string) {
	if !p.ready.Load() {
		return false, (*p.state.Load())()
	}
	active := p.watcher.Load().Now().active
	if len(active) == 0 {
		return true, wordOK
	}
	text, serves := wordDegraded, active[0].Level < condition.Stuck
	if serves {
		text = wordOK + "\n" + wordDegraded
	}
	for _, c := range active {
		text += "\n" + Line(c)
	}
	return serves, text
}

// Line formats a condition as its name, summary and remedy.
func Line(c condition.Condition) string {
	return fmt.Sprintf("%s: %s; %s", c.Name, c.Summary, c.Remedy)
}

// readiness reports whether clients should be sent here, and a restart is complete.
func (p *Probes) readiness() (bool, string) {
	if ready := p.ready.Load(); !ready {
		return false, (*p.state.Load())()
	}
	return passesWithout(p.unready.Load())
}

// IsReady reports whether /health/ready passes.
func (p *Probes) IsReady() bool {
	ok, _ := p.readiness()
	return ok
}

// serving reports whether the server is ready and not isolated. Readiness itself ignores isolation,
// because operators reach a lone survivor through whatever depends on it.
func (p *Probes) serving() (bool, string) {
	ok, text := p.readiness()
	if !ok {
		return false, text
	}
	return passesWithout(p.cutOff.Load())
}

// synced reports whether the server is ready and still in sync, so that another broker may be
// stopped.
func (p *Probes) synced() (bool, string) {
	if ok, text := p.serving(); !ok {
		return false, text
	}
	return passesWithout(p.behind.Load())
}

// passesWithout returns the result of a probe that fails if reason, which may be nil, has a text.
func passesWithout(reason *func() string) (bool, string) {
	if reason != nil {
		if text := (*reason)(); text != "" {
			return false, text
		}
	}
	return true, wordOK
}

// liveness is the liveness probe, which fails only if the process should be restarted. It
// never blocks, and it succeeds during a long recovery.
func (p *Probes) liveness() (bool, string) {
	watcher := p.watcher.Load()
	if watcher == nil || !p.ready.Load() {
		return true, wordOK
	}
	if watcher.isStuck() {
		return false, "stuck: health checks no longer complete; restart the server"
	}
	for _, c := range watcher.last.Load().active {
		if c.Level == condition.Stuck {
			return false, Line(c)
		}
	}
	return true, wordOK
}

// ServeHTTP implements http.Handler.
func (p probe) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	ok, text := p()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	fmt.Fprintln(w, text)
}
