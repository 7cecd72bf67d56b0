package remote

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// requestTimeout limits one request. It is longer than the server may take for an admin
	// operation.
	requestTimeout = time.Minute
	// responseBytesMax limits the size of a response. It leaves room for the payload of one record in
	// base64.
	responseBytesMax = 256 << 20
	// idleConnectionsMax lets each concurrent request of a backup keep its connection.
	idleConnectionsMax = 16
)

func newClient(transport *http.Transport) *http.Client {
	transport.MaxIdleConnsPerHost = idleConnectionsMax
	return &http.Client{
		Transport: transport, Timeout: requestTimeout,
		// Do not follow redirects. A redirect does not come from the ChronosDB API.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// HTTPClient calls the HTTP API of a server.
type HTTPClient struct {
	addresses *addresses
	timeout   time.Duration // replaces requestTimeout unless it is 0
	isPaced   bool          // changes wait for the user's quota, as reads do
	serverMs  atomic.Int64  // the server's time in the latest response that had one, or 0

	identity atomic.Pointer[string] // the latest httpapi.IdentityHeader, or nil
}

// ServerTime returns the server's time at its latest response to this client, or fallback if the
// server does not report it.
func (c *HTTPClient) ServerTime(fallback clock.UnixMs) clock.UnixMs {
	return cmp.Or(clock.UnixMs(c.serverMs.Load()), fallback)
}

// Client returns a client for the server that the flags, the environment or the profile select.
func (c *Command) Client() *HTTPClient { return &HTTPClient{addresses: c.addresses} }

// Address names the server of Client, for messages. It is empty if the settings are invalid, which
// the first request reports.
func (c *Command) Address() string {
	t, err := c.addresses.target()
	switch {
	case err != nil:
		return ""
	case t.HTTP != "":
		return t.HTTP
	}
	return strings.Join(t.Bootstrap, ",")
}

// ClientWithin is like Client, but gives up on a response after timeout. The wait for a password or
// for the user's quota does not count.
func (c *Command) ClientWithin(timeout time.Duration) *HTTPClient {
	return &HTTPClient{addresses: c.addresses, timeout: timeout}
}

// PacedClient is like Client, but its changes also wait for the user's quota. It suits only routes
// that change nothing when they respond with 429.
func (c *Command) PacedClient() *HTTPClient {
	return &HTTPClient{addresses: c.addresses, isPaced: true}
}

// endpoint is an HTTP address and the way in which it was found.
type endpoint struct {
	target
	addr       string
	isTLS      bool
	reportedBy string // the bootstrap address that has reported addr, if any
	identity   string // known only for an address that a broker has reported
	client     *http.Client
}

// givenEndpoint returns the endpoint for an address that the user has given. It honors HTTP_PROXY
// and HTTPS_PROXY.
func (t target) givenEndpoint() *endpoint {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = t.credentials.tls.Clone()
	addr, isTLS := strings.CutPrefix(t.HTTP, "https://")
	return &endpoint{target: t, addr: addr, isTLS: isTLS, client: newClient(transport)}
}

func (e *endpoint) url(path string) string {
	if e.isTLS {
		return "https://" + e.addr + path
	}
	return "http://" + e.addr + path
}

// within returns an endpoint that shares the connections of e, and has another timeout.
func (e *endpoint) within(timeout time.Duration) *endpoint {
	if timeout == 0 {
		return e
	}
	limited := *e
	limited.client = new(*e.client)
	limited.client.Timeout = timeout
	return &limited
}

func (e *endpoint) isDiscovered() bool { return e.HTTP == "" }

// endpoint returns the HTTP address to call. Requests stay with one broker until a connection to it
// fails, and the next request then asks the bootstrap brokers again.
func (a *addresses) endpoint(ctx context.Context) (*endpoint, error) {
	if e := a.chosen.Load(); e != nil {
		return e, nil
	}
	t, err := a.target()
	if err != nil {
		return nil, err
	}
	var e *endpoint
	others := a.others.Load()
	if addr := others.next(); addr != "" {
		if e, err = others.discover(ctx, t, addr); err != nil {
			return nil, err
		}
	} else if t.HTTP != "" {
		e = t.givenEndpoint()
	} else if e, err = firstSuccess(ctx, t.Bootstrap, t.discover); err != nil {
		return nil, t.explain(discoveryError(err))
	}
	a.first.CompareAndSwap(nil, e)
	a.chosen.Store(e)
	return e, nil
}

// ChosenBroker returns the bootstrap address of the broker that has responded. It returns "" if
// there was only one broker to ask.
func (c *HTTPClient) ChosenBroker() string {
	if e := c.addresses.chosen.Load(); e != nil && len(e.Bootstrap) > 1 {
		return e.reportedBy
	}
	return ""
}

// send sends a request to the endpoint, and explains a failed connection.
func (e *endpoint) send(request *http.Request) (*http.Response, error) {
	if err := e.credentials.authenticate(request); err != nil {
		return nil, err
	}
	hint := " --http must match its --http-addr"
	if e.isDiscovered() {
		hint = ""
	}
	response, err := e.client.Do(request)
	if err != nil {
		return nil, cmp.Or(e.credentials.classify(e.addr, cause(err)),
			e.explain(fmt.Errorf("%w; %w%s", cause(err), ErrUnreachable, hint)))
	}
	return response, nil
}

// Call sends one request and decodes the JSON response. It encodes body as JSON unless body is nil.
// An error response of the API is returned as *httpapi.Problem.
func (c *HTTPClient) Call(ctx context.Context, method, path string, body, into any) error {
	err := c.callOnce(ctx, method, path, body, into)
	if method == http.MethodGet && c.leavesCutOffBroker(ctx, err) {
		return c.callOnce(ctx, method, path, body, into)
	}
	return err
}

func (c *HTTPClient) callOnce(ctx context.Context, method, path string, body, into any) error {
	return c.exchange(ctx, method, path, body, func(e *endpoint, response *http.Response) error {
		text, err := e.readAll(response)
		if err != nil {
			return err
		}
		if err := json.Unmarshal(text, into); err != nil {
			return fmt.Errorf("cannot decode the response of %s, which may not be a server of this "+
				"version: %w", e.addr, err)
		}
		return nil
	})
}

// Download is like Call for a GET request whose response is binary. It appends the response to dst.
func (c *HTTPClient) Download(ctx context.Context, path string, dst []byte) ([]byte, error) {
	result := dst
	err := c.exchange(ctx, http.MethodGet, path, nil, func(e *endpoint, r *http.Response) error {
		if r.Header.Get("Content-Type") != httpapi.BatchesMediaType {
			return fmt.Errorf("%s has not responded with binary data, so it may not be a server of this "+
				"version", e.addr)
		}
		if r.ContentLength < 0 || r.ContentLength > responseBytesMax { // A proxy may drop the length.
			data, err := e.readAll(r)
			result = append(dst, data...)
			return err
		}
		result = slices.Grow(dst, int(r.ContentLength))[:len(dst)+int(r.ContentLength)]
		_, err := io.ReadFull(r.Body, result[len(dst):])
		return e.readError(err)
	})
	if err != nil {
		return dst, err
	}
	return result, nil
}

// Batches is a body that Call sends as it is.
type Batches []byte

// JSON is a body that is already encoded. A json.RawMessage would be escaped again.
type JSON []byte

// encodeBody returns the body of a request, and its media type.
func encodeBody(body any) (_ io.Reader, mediaType string, _ error) {
	switch body := body.(type) {
	case nil:
		return http.NoBody, "", nil
	case Batches:
		return bytes.NewReader(body), httpapi.BatchesMediaType, nil
	case JSON:
		return bytes.NewReader(body), "application/json", nil
	default:
		text, err := json.Marshal(body)
		return bytes.NewReader(text), "application/json", err
	}
}

// exchange sends one request, and passes a successful response to read.
func (c *HTTPClient) exchange(
	ctx context.Context, method, path string, body any, read func(*endpoint, *http.Response) error,
) error {
	sent, mediaType, err := encodeBody(body)
	if err != nil {
		return err
	}
	e, err := c.addresses.endpoint(ctx)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, e.url(path), sent)
	if err != nil {
		return err
	}
	request.Header.Set(httpapi.LevelHeader, strconv.Itoa(metadata.FeatureLevel))
	if body != nil {
		request.Header.Set("Content-Type", mediaType)
	}
	response, err := e.within(c.timeout).sendPaced(request, c.isPaced || method == http.MethodGet)
	if err != nil {
		c.LeaveBroker()
		return err
	}
	defer func() { _ = response.Body.Close() }() // Read errors are handled below.
	if response.StatusCode == http.StatusServiceUnavailable && response.Close {
		c.LeaveBroker() // It is isolated, or about to stop.
	}
	if ms, err := strconv.ParseInt(response.Header.Get(httpapi.TimeHeader), 10, 64); err == nil {
		c.serverMs.Store(ms)
	}
	if identity := response.Header.Get(httpapi.IdentityHeader); identity != "" {
		c.identity.Store(&identity)
	}
	if response.StatusCode != http.StatusOK {
		text, err := e.readAll(response)
		if err != nil {
			return err
		}
		return e.responseError(response, text)
	}
	return read(e, response)
}

// quotaWaitMax limits the time that one request waits for the user's quota.
const quotaWaitMax = time.Minute

// sendPaced repeats a throttled request, so that a quota slows a command and does not end it.
func (e *endpoint) sendPaced(r *http.Request, mayRepeat bool) (*http.Response, error) {
	for left := quotaWaitMax; ; {
		response, err := e.send(r)
		if err != nil || !mayRepeat || response.StatusCode != http.StatusTooManyRequests {
			return response, err
		}
		wait, _ := time.ParseDuration(response.Header.Get("Retry-After") + "s")
		left -= wait
		if wait <= 0 || left < 0 || !task.Sleep(clock.Real(), wait, r.Context().Done()) {
			return response, nil
		}
		_ = response.Body.Close() // Only its header matters.
		if r.GetBody != nil {
			r = r.Clone(r.Context())
			r.Body, _ = r.GetBody() // The body is in memory.
		}
	}
}

func (e *endpoint) readAll(response *http.Response) ([]byte, error) {
	text, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, responseBytesMax))
	return text, e.readError(err)
}

func (e *endpoint) readError(err error) error {
	if err != nil {
		return fmt.Errorf("read the response of %s: %w", e.addr, err)
	}
	return nil
}

// cause strips the method and URL that package http adds to an error.
func cause(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}

// withRemedy adds advice to a response that refuses access or does not know the route.
func (e *endpoint) withRemedy(p *httpapi.Problem) error {
	if strings.HasSuffix(p.Type, ":unknown-path") {
		p.Detail += "; the server may run an older version than this command"
	} else if p.Status == http.StatusUnauthorized {
		p.Detail += "; " + e.credentials.loginRemedy()
	} else if p.Status == http.StatusForbidden && e.isDiscovered() && e.credentials.isAnonymous() {
		p.Detail = fmt.Sprintf("the broker at %s says: %s; or run the command on a broker's machine, "+
			"with only that broker in --bootstrap", e.addr, p.Detail)
	}
	return p
}

// responseError converts a response with a status other than 200 to an error.
func (e *endpoint) responseError(response *http.Response, text []byte) error {
	var p httpapi.Problem
	kind := response.Header.Get("Content-Type")
	if strings.HasPrefix(kind, "application/problem+json") && json.Unmarshal(text, &p) == nil &&
		p.Detail != "" {
		return e.withRemedy(&p)
	}
	p.Status = response.StatusCode
	if IsAccessError(&p) && strings.HasPrefix(kind, "text/plain") {
		p.Detail = output.Graphic(fmt.Sprintf("%.500s", text)) // The health routes respond in text.
		return e.withRemedy(&p)
	}
	if !e.isTLS && response.StatusCode == http.StatusBadRequest &&
		bytes.Contains(text, []byte("HTTPS")) {
		return accessErrorf("%s requires HTTPS; write the address as https://%[1]s", e.addr)
	}
	return fmt.Errorf("%s responded with %s; is that the --http-addr of a server of this version?",
		e.addr, response.Status)
}
