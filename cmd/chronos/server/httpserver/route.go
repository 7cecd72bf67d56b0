package httpserver

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/console"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// route is one endpoint of the server. Every route must have a check.
type route struct {
	pattern string
	check   func(o *Options, next http.Handler) http.Handler
	handler http.Handler
}

func routes(o *Options) []route {
	probes := http.NewServeMux()
	o.Health.Register(probes)
	metrics := promhttp.HandlerFor(o.Metrics, promhttp.HandlerOpts{
		MaxRequestsInFlight: scrapesMax,
		ErrorLog:            zap.NewStdLog(o.Logger),
	})
	pages := console.Handler(http.HandlerFunc(serveIndex))
	if o.MonitorsOnly {
		pages = http.HandlerFunc(serveMonitoringIndex)
	}
	return []route{
		{"GET /{$}", unchecked, pages},
		{"GET " + console.FilesPath, unchecked, pages},
		{"GET /health", reasonsNeedDescribe, probes},
		{"GET /health/live", reasonsNeedDescribe, probes},
		{"GET /health/ready", reasonsNeedDescribe, probes},
		{"GET /health/serving", reasonsNeedDescribe, probes},
		{"GET /health/synced", reasonsNeedDescribe, probes},
		{"GET /health/details", needsDescribe, probes},
		{"GET /metrics", needsDescribe, metrics},
		{"/v1/", unchecked, o.API}, // Each route of the API has a check of its own.
	}
}

func newMux(o *Options) *http.ServeMux {
	mux := http.NewServeMux()
	for _, r := range routes(o) {
		mux.Handle(r.pattern, r.check(o, r.handler))
	}
	return mux
}

// serveIndex answers a request for / from a client that is not a browser.
func serveIndex(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, "ChronosDB: see /health, /metrics and /v1/openapi.yaml; "+
		"Kafka clients connect to another port. Open this address in a browser for the console.\n")
}

func serveMonitoringIndex(w http.ResponseWriter, _ *http.Request) {
	fmt.Fprint(w, "ChronosDB: see /health and /metrics; the console and the API have another port.\n")
}

func unchecked(_ *Options, next http.Handler) http.Handler { return next }

// needsDescribe requires Describe on the cluster.
func needsDescribe(o *Options, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, refusal := o.Gate.Identify(r)
		if refusal = cmp.Or(refusal, o.Gate.CheckHost(r, c)); refusal == nil {
			if o.Gate.Authorizer().Authorize(c.Client, acl.Describe, acl.OfCluster()) {
				next.ServeHTTP(w, r)
				return
			}
			refusal = c.Deny("not authorized: the request needs Describe on the cluster")
		}
		if refusal.Status == http.StatusUnauthorized {
			httpauth.Challenge(w, r)
		}
		http.Error(w, refusal.Message, refusal.Status)
	})
}

// reasonsNeedDescribe is the check of a probe. It never refuses a request, because an orchestrator
// would restart the server. A caller that needsDescribe would refuse gets only the status.
func reasonsNeedDescribe(o *Options, next http.Handler) http.Handler {
	statusOnly := o.Health.StatusOnly()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, refusal := o.Gate.Identify(r)
		if cmp.Or(refusal, o.Gate.CheckHost(r, c)) == nil &&
			o.Gate.Authorizer().Visible(c.Client, acl.Describe, acl.OfCluster()) {
			next.ServeHTTP(w, r)
		} else {
			statusOnly.ServeHTTP(w, r)
		}
	})
}
