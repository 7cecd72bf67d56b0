package s3

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	connectTimeout = 10 * time.Second
	// stallMax is how long a request may go without sending or receiving a byte. The whole request
	// has no limit, because a large object takes long on a slow link.
	stallMax     = time.Minute
	idleConnsMax = 128
	idleConnTime = 15 * time.Second
	// listStartBytes is the part of a response in which the root element must begin.
	listStartBytes = 512
)

var (
	errStalled = fmt.Errorf("no progress for %.0f seconds", stallMax.Seconds())
	errNotS3   = errors.New("the response is not from S3; check that the endpoint is " +
		"the S3 API, and not a web console")

	listStart  = regexp.MustCompile(`<(\w+:)?List`)
	errorStart = regexp.MustCompile(`<Error[\s>]`)
	pageStart  = regexp.MustCompile(`(?i)<html[\s>]`)
)

func newTransport(roots *x509.CertPool) *http.Transport {
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: connectTimeout,
		MaxIdleConnsPerHost: idleConnsMax,
		IdleConnTimeout:     idleConnTime,
		DisableCompression:  true,
	}
}

// watchdog is a transport that fails requests that stall, and successes that are none.
type watchdog struct {
	next  http.RoundTripper
	clock clock.Clock
}

func (w watchdog) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	timer := w.clock.AfterFunc(stallMax, func() { cancel(errStalled) })
	req = req.WithContext(ctx)
	if req.Body != nil && req.Body != http.NoBody {
		req.Body = watchedUpload{req.Body, timer}
	}
	resp, err := w.next.RoundTrip(req)
	timer.Stop()
	if err != nil {
		err = causeOf(ctx, err)
		cancel(nil)
		return nil, err
	}
	resp.Body = watchedDownload{resp.Body, timer, ctx, cancel}
	isList := req.URL.Query().Has("list-type")
	if resp.StatusCode == http.StatusOK && (isList || req.Method != http.MethodGet) {
		if err := checkSuccess(resp, isList); err != nil {
			return nil, errors.Join(err, resp.Body.Close())
		}
	}
	return resp, nil
}

// causeOf prefers the reason for a cancellation to the error that it has caused.
func causeOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// checkSuccess checks the root element of a response with the status 200. minio-go ignores an error
// there, and takes any XML document, such as a proxy's error page, for an empty list. But an upload
// must not be lost, and a prune must not conclude that no backup needs a chunk.
func checkSuccess(resp *http.Response, isList bool) error {
	buffered := bufio.NewReader(resp.Body)
	start, err := buffered.Peek(listStartBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch {
	case errorStart.Match(start):
		resp.StatusCode = http.StatusInternalServerError
	case isList && !listStart.Match(start), pageStart.Match(start):
		return errNotS3
	}
	resp.Body = struct {
		io.Reader
		io.Closer
	}{buffered, resp.Body}
	return nil
}

// watchedUpload restarts the timer whenever the connection takes more of a request.
type watchedUpload struct {
	io.ReadCloser
	timer clock.Timer
}

func (u watchedUpload) Read(p []byte) (int, error) {
	u.timer.Reset(stallMax)
	return u.ReadCloser.Read(p)
}

// watchedDownload runs the timer only during a Read, so that the reader may pause.
type watchedDownload struct {
	body   io.ReadCloser
	timer  clock.Timer
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func (d watchedDownload) Read(p []byte) (int, error) {
	d.timer.Reset(stallMax)
	n, err := d.body.Read(p)
	d.timer.Stop()
	if err != nil && !errors.Is(err, io.EOF) {
		err = causeOf(d.ctx, err)
	}
	return n, err
}

func (d watchedDownload) Close() error {
	defer d.cancel(nil)
	return d.body.Close()
}
