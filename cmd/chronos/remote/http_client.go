package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

const (
	// requestTimeout limits one request. It is longer than the server may take for an admin operation.
	requestTimeout = time.Minute
	// responseBytesMax limits the size of a response. It leaves room for the payload of one record in
	// base64.
	responseBytesMax = 256 << 20
)

// HTTPClient calls the HTTP API of a server.
type HTTPClient struct {
	addr string
	http *http.Client
}

// Client returns a client for the server at --http.
func (c *Command) Client() *HTTPClient {
	return &HTTPClient{
		addr: c.httpAddr,
		// Do not follow redirects. A redirect does not come from the ChronosDB API.
		http: &http.Client{
			Timeout: requestTimeout,
			CheckRedirect: func(*http.Request, []*http.Request) error {
				return http.ErrUseLastResponse
			},
		},
	}
}

// Call sends one request and decodes the JSON response. It encodes body as JSON unless body is nil.
// An error response of the API is returned as *httpapi.Problem.
func (c *HTTPClient) Call(ctx context.Context, method, path string, body, into any) error {
	var sent io.Reader = http.NoBody
	if body != nil {
		text, err := json.Marshal(body)
		if err != nil {
			return err
		}
		sent = bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+c.addr+path, sent)
	if err != nil {
		return err
	}
	if body != nil {
		request.Header.Set("Content-Type", "application/json")
	}
	response, err := c.http.Do(request)
	if err != nil {
		return fmt.Errorf("%w; is the server running? --http must match its --http-addr", cause(err))
	}
	defer func() { _ = response.Body.Close() }() // Read errors are handled below.
	text, err := io.ReadAll(io.LimitReader(response.Body, responseBytesMax))
	if err != nil {
		return fmt.Errorf("read the response of %s: %w", c.addr, err)
	}
	if response.StatusCode != http.StatusOK {
		return responseError(c.addr, response, text)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return fmt.Errorf(
			"cannot decode the response of %s, which may not be a server of this version: %w", c.addr, err)
	}
	return nil
}

// cause strips the method and URL that package http adds to an error.
func cause(err error) error {
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		return wrapped.Err
	}
	return err
}

// responseError converts a response with a status other than 200 to an error.
func responseError(addr string, response *http.Response, text []byte) error {
	var p httpapi.Problem
	if strings.HasPrefix(response.Header.Get("Content-Type"), "application/problem+json") &&
		json.Unmarshal(text, &p) == nil && p.Detail != "" {
		return &p
	}
	return fmt.Errorf("%s responded with %s; is that the --http-addr of a server of this version?",
		addr, response.Status)
}
