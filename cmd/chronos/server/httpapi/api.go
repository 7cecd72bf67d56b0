package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/fair"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// requestTimeout limits how long a request may wait, for example for the disk. It is shorter than
// the HTTP server's write timeout, so that the client always gets a response.
const requestTimeout = 20 * time.Second

// Options configures an API.
type Options struct {
	// AllowRemoteWrites also accepts anonymous commands from other machines. It has no effect if
	// ACLs are enforced.
	AllowRemoteWrites bool
	// LocalReads refuses anonymous requests of other machines that could reveal data.
	LocalReads bool
	Logger     *zap.Logger // logs each command
	// ClientLog gets the refusals at a user's limits. It may be nil. The API closes it.
	ClientLog *clientlog.Log
	// DevClock is nil unless the server runs with --dev.
	DevClock DevClock
	// DevAdvertise changes the advertised address of the first listener. It is nil like DevClock.
	DevAdvertise func(addr string) error
	// Gate identifies and authorizes clients. The default has authorization off.
	Gate *httpauth.Gate
}

// API is the http.Handler for /v1/. It responds with 503 before Open and after Close.
type API struct {
	o   Options
	mux *http.ServeMux
	// remote serves the requests that may wait for remote storage, and local the others.
	local, remote lane
	// These pools limit the requests that take no slots: the bytes of producers and of workers, the
	// reads of backups, and the writes of a topic's restore.
	producing, pulling, batchReads, batchWrites *fair.Pool

	// Each request holds the read lock while it runs, so that Close can wait for all requests.
	serving struct {
		lockorder.RWMutex[lockorder.HTTPServing]
		backends *Backends // nil before the API opens and after Close
		isEarly  bool      // only the early routes are served
	}
	closing context.Context // cancelled when Close begins
	close   context.CancelFunc
}

// New returns an API that does not serve yet.
func New(o Options) *API {
	o.Gate = cmp.Or(o.Gate, httpauth.New(httpauth.Options{}))
	a := &API{
		o: o, mux: http.NewServeMux(), local: newLane(), remote: newLane(),
		producing: fair.NewPool(producingBytesMax), pulling: fair.NewPool(pullingBytesMax),
		batchReads: fair.NewPool(batchReadsMax), batchWrites: fair.NewPool(batchWritesMax),
	}
	a.closing, a.close = context.WithCancel(context.Background())
	methods := map[string][]string{} // by path
	for _, r := range routes {
		a.mux.Handle(r.method+" "+r.path, a.serve(r))
		methods[r.path] = append(methods[r.path], r.method)
	}
	for path, known := range methods {
		a.mux.Handle(path, methodNotAllowed(known))
	}
	a.mux.HandleFunc("/v1/", func(w http.ResponseWriter, r *http.Request) {
		writeProblem(w, problemf(kindUnknownPath, "unknown path %s; see /v1/openapi.yaml", r.URL.Path))
	})
	return a
}

// ServeHTTP handles a request for a path under /v1/.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mux.ServeHTTP(w, keepGroupEscaped(r))
}

// Monitoring returns a handler for /v1/ that serves only the routes for lag.
func (a *API) Monitoring() http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		if r.monitors {
			mux.Handle(r.method+" "+r.path, a.serve(r))
		}
	}
	mux.HandleFunc("/v1/", func(w http.ResponseWriter, _ *http.Request) {
		writeProblem(w, problemf(kindUnknownPath, "this is the server's --metrics-addr, whose only "+
			"routes are GET /v1/queues/GROUP and GET /v1/groups/GROUP; use its --http-addr"))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mux.ServeHTTP(w, keepGroupEscaped(r))
	})
}

// Open starts to serve all routes from the given backends.
func (a *API) Open(b Backends) {
	a.serving.Lock()
	defer a.serving.Unlock()
	a.serving.backends, a.serving.isEarly = &b, false
}

// OpenEarly begins to serve the routes that an operator needs while a broker waits for a quorum.
func (a *API) OpenEarly(s Schedules) {
	a.serving.Lock()
	defer a.serving.Unlock()
	a.serving.backends, a.serving.isEarly = &Backends{Schedules: s}, true
}

// Close makes further requests fail with 503. It cancels the requests in flight and waits for them,
// so the caller may then close the backends.
func (a *API) Close() {
	a.close()
	a.serving.Lock()
	defer a.serving.Unlock()
	a.serving.backends = nil
	a.o.ClientLog.Close()
}

// methodNotAllowed returns the 405 handler for a path that supports only the given methods.
func methodNotAllowed(known []string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		allowed := strings.Join(known, ", ")
		w.Header().Set("Allow", allowed)
		writeProblem(w, problemf(kindMethod, "%s supports %s, not %s", r.URL.Path, allowed, r.Method))
	})
}

// rawResponse is a response that is not JSON.
type rawResponse interface{ write(http.ResponseWriter) }

// serve returns the handler for one route.
func (a *API) serve(rt route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response, err := a.handle(w, r, rt)
		if err != nil {
			p := problemOf(err)
			if p.Status == http.StatusInternalServerError {
				a.o.Logger.Error("a request failed", zap.String("path", r.URL.Path), zap.Error(err))
			}
			if p.Status == http.StatusUnauthorized && r.Header.Get(httpauth.AuthorizationHeader) != "" {
				p.Status = http.StatusForbidden // After a 401, a browser forgets a proxy's password.
			} else if p.Status == http.StatusUnauthorized {
				httpauth.Challenge(w, r)
			}
			writeProblem(w, p)
			return
		}
		if raw, ok := response.(rawResponse); ok {
			raw.write(w)
			return
		}
		writeJSON(w, http.StatusOK, "application/json", response)
	})
}

// handle authenticates, validates and authorizes a request, and then runs it.
func (a *API) handle(w http.ResponseWriter, r *http.Request, rt route) (any, error) {
	caller, refusal := a.o.Gate.Identify(r)
	if refusal != nil {
		return nil, refusal
	}
	if err := a.guard(r, caller, rt); err != nil {
		return nil, err
	}
	c := &call{api: a, request: r, writer: w, caller: caller}
	if rt.document != nil {
		return rt.document, rt.check(c)
	}
	var err error
	c.query, err = readQuery(r, rt.query)
	if err != nil {
		return nil, err
	}
	r.Body = http.MaxBytesReader(w, r.Body, classes[rt.class].bodyBytesMax)
	if !rt.body {
		if err := checkNoBody(r); err != nil {
			return nil, err
		}
	}
	// A starting server has no ACLs yet, and a client would take a refusal as final.
	a.serving.RLock()
	err = a.checkServingLocked(rt)
	backends, isEarly := a.serving.backends, a.serving.isEarly
	a.serving.RUnlock()
	if err != nil {
		return nil, err
	}
	switch err := rt.check(c); {
	case err != nil && isEarly && !caller.IsAnonymous():
		return nil, problemf(kindUnavailable, "%v; the broker has not loaded the current ACLs yet, so "+
			"try again, or authenticate as a super user", err)
	case err != nil:
		return nil, err
	}
	if err := a.guardGranted(r, caller, rt); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), classes[rt.class].wait+requestTimeout)
	defer cancel()
	defer context.AfterFunc(a.closing, cancel)()
	c.Backends, c.ctx = backends, ctx
	return c.admit(rt)
}

// checkServingLocked returns an error unless the route's backend is open.
func (a *API) checkServingLocked(rt route) error {
	if a.serving.backends == nil || a.serving.isEarly && !rt.early {
		return problemf(kindUnavailable,
			"the server is starting or shutting down; /health shows the progress")
	}
	return nil
}

// run calls the route's handler.
func (a *API) run(c *call, rt route) (any, error) {
	a.serving.RLock()
	defer a.serving.RUnlock()
	if err := a.checkServingLocked(rt); err != nil {
		return nil, err
	}
	c.Backends = a.serving.backends
	response, err := rt.handle(c)
	if err != nil && rt.isCommand() {
		c.auditFailure(err)
	}
	if err == nil && rt.reveals {
		response, err = c.reveal(rt, response)
	}
	if !a.serving.isEarly {
		c.writer.Header().Set(TimeHeader, strconv.FormatInt(int64(c.Schedules.ClockState().Now), 10))
	}
	if errors.Is(err, context.Canceled) && a.closing.Err() != nil {
		return nil, problemf(kindUnavailable, "the server is shutting down, and %s", outcomeUnknown)
	}
	return response, err
}

// call is the state of one request in flight.
type call struct {
	*Backends // nil during the route's check

	api       *API
	ctx       context.Context // ends on client disconnect, requestTimeout or Close
	request   *http.Request
	writer    http.ResponseWriter // only for headers
	query     query
	caller    *httpauth.Caller
	isAudited bool

	// The route's check sets the remaining fields.
	permission // the one that the audit log names
	granted    []permission
	allows     func(name string) bool // selects the topics or groups of a list; nil selects all
	bulk       bulkBody
	newTopic   admin.NewTopic
	newQueue   newQueue

	idempotencyKey string // of an extra run
}

// writeJSON sends value as the response. It ignores write errors, which the client detects itself.
func writeJSON(w http.ResponseWriter, status int, mediaType string, value any) {
	encode(status, mediaType, value).write(w)
}

// encoded is a JSON response.
type encoded struct {
	status    int
	mediaType string
	body      []byte
}

func encode(status int, mediaType string, value any) encoded {
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		status, mediaType = http.StatusInternalServerError, "text/plain"
		body.Reset()
		body.WriteString("cannot encode the response\n")
	}
	return encoded{status, mediaType, body.Bytes()}
}

func (e encoded) write(w http.ResponseWriter) {
	h := w.Header()
	h.Set("Content-Type", e.mediaType)
	h.Set("Content-Length", strconv.Itoa(len(e.body))) // A flush would otherwise send chunks.
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(e.status)
	_, _ = w.Write(e.body)
}

// A command that has only Kafka addresses finds the HTTP API through these two names.
const (
	// ListenerConfig is the read-only broker config that holds the HTTP listener's bound address.
	ListenerConfig = "chronos.http.listener"
	// IdentityHeader is the response header that holds the server's Identity, once the server
	// accepts Kafka clients.
	IdentityHeader = "Chronos-Broker"
)

// Identity returns the value of IdentityHeader for a broker or a single node.
func Identity(clusterID, nodeID string) string { return clusterID + "/" + nodeID }
