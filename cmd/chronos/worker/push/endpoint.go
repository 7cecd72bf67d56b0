package push

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// responseHeaderBytesMax and responseBodyBytesMax limit how much of a response is read. A longer
	// body costs its connection.
	responseHeaderBytesMax, responseBodyBytesMax = 64 << 10, 1 << 20
	// connectTimeout limits a TCP and a TLS handshake, which continue after their job has ended.
	connectTimeout = 10 * time.Second
	// idleTimeout closes an unused connection before a firewall is likely to forget it.
	idleTimeout = 30 * time.Second
	// deferHeader puts the job off, for at least deferMin. Its value is like that of Retry-After.
	deferHeader, deferMin = "Chronos-Defer", time.Second
)

// Options configures an Endpoint.
type Options struct {
	URL         *url.URL
	Group       string
	ContentType string
	Header      http.Header    // from ParseHeaders, or nil
	Secrets     [][]byte       // from ParseSecrets, or nil for requests without a signature
	RootCAs     *x509.CertPool // nil for those of the system
	// FinalStatuses, from ParseStatuses, are the only statuses that reject a job, and never count as
	// an outage. With nil, most 4xx statuses reject it.
	FinalStatuses []int
	Concurrency   int
	Clock         clock.Clock
}

// Endpoint posts jobs to one URL.
type Endpoint struct {
	o Options
	// transport is used without an http.Client, which would follow redirects and put the URL into its
	// errors.
	transport *http.Transport
	header    http.Header // the same in all requests
}

// NewEndpoint returns an Endpoint, which connects with its first job. The caller must call Close.
func NewEndpoint(o Options) *Endpoint {
	e := &Endpoint{o: o, transport: &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: o.RootCAs, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: connectTimeout, IdleConnTimeout: idleTimeout,
		MaxIdleConnsPerHost: o.Concurrency, MaxConnsPerHost: o.Concurrency,
		MaxResponseHeaderBytes: responseHeaderBytesMax, DisableCompression: true,
	}}
	e.header = http.Header{"Content-Type": {o.ContentType}, "User-Agent": {"chronos-share-push"}}
	maps.Copy(e.header, o.Header)
	return e
}

// Close closes the connections.
func (e *Endpoint) Close() { e.transport.CloseIdleConnections() }

// Handle is a worker.Handler. It posts the job, and decides by the status of the response.
func (e *Endpoint) Handle(ctx context.Context, j *worker.Job) worker.Result {
	var hasConnected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { hasConnected.Store(true) },
	})
	response, err := e.transport.RoundTrip(e.requestFor(j).WithContext(traced))
	if err != nil {
		result := worker.Result{Status: kgo.AckRelease, Summary: err.Error(), Outage: worker.Unreachable}
		if hasConnected.Load() {
			result.Outage = worker.Unavailable
		}
		result.WasAborted = ctx.Err() != nil
		if result.WasAborted {
			result.Summary = context.Cause(ctx).Error()
		} else if errors.Is(err, io.EOF) {
			result.Summary = "the endpoint closed the connection without a response"
		}
		return result
	}
	defer func() { _ = response.Body.Close() }() // The status has decided the job.
	result := resultOf(response.StatusCode, e.o.FinalStatuses)
	body := io.Discard
	if result.Status != kgo.AckAccept {
		h, now := response.Header, e.o.Clock.Now()
		body = &result.Output
		result.RetryAfter, _ = waitOf(h, "Retry-After", now) // HTTP has an invalid one ignored.
		if h.Get(deferHeader) != "" {
			result = deferral(result.Summary, h, now)
		}
	}
	if response.ContentLength != 0 {
		_, _ = io.CopyN(body, response.Body, responseBodyBytesMax) // An incomplete body changes nothing.
	}
	return result
}

func (e *Endpoint) requestFor(j *worker.Job) *http.Request {
	r := &http.Request{
		Method: http.MethodPost, URL: e.o.URL, Host: e.header.Get("Host"), Header: e.headerFor(j),
		ContentLength: int64(len(j.Value)),
	}
	if len(j.Value) > 0 {
		// With GetBody, the transport replaces a connection that broke before it had sent anything.
		r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(j.Value)), nil }
		r.Body, _ = r.GetBody()
	}
	return r
}

// deferral returns the result of a response with deferHeader. An unreadable time rejects the job,
// because any guess could run it early.
func deferral(summary string, h http.Header, now time.Time) worker.Result {
	wait, ok := waitOf(h, deferHeader, now)
	if !ok {
		summary += fmt.Sprintf(" with %s: %.40q; want seconds or an HTTP date", deferHeader,
			h.Get(deferHeader))
		return worker.Result{Status: kgo.AckReject, Summary: summary}
	}
	return worker.Result{
		Status: kgo.AckRelease, Summary: summary, IsPutOff: true, RetryAfter: max(wait, deferMin),
	}
}

// waitOf returns the wait that a header of a response asks for, if it is valid. A date counts from
// the response's own Date if it has one, so that the clocks of the two machines need not agree.
func waitOf(h http.Header, name string, now time.Time) (_ time.Duration, ok bool) {
	text := h.Get(name)
	var seconds float64
	if strings.Trim(text, "0123456789.") == "" {
		var err error
		seconds, err = strconv.ParseFloat(text, 64) // It gives +Inf for an overflow.
		ok = !errors.Is(err, strconv.ErrSyntax)
	} else if at, err := http.ParseTime(text); err == nil {
		if date, err := http.ParseTime(h.Get("Date")); err == nil {
			now = date
		}
		seconds, ok = at.Sub(now).Seconds(), true
	}
	seconds = min(max(seconds, 0), ledger.RetryAfterMax.Seconds())
	return time.Duration(seconds * float64(time.Second)), ok
}
