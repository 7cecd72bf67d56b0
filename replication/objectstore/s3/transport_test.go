package s3

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// slowLink is a transport without a network, on which each byte of a body takes the next delay.
type slowLink struct {
	clock    *clock.Manual
	up, down []time.Duration
	ctx      context.Context
}

func (l *slowLink) RoundTrip(r *http.Request) (*http.Response, error) {
	l.ctx = r.Context()
	for _, delay := range l.up {
		_, _ = r.Body.Read(make([]byte, 1))
		l.clock.Advance(delay)
	}
	return &http.Response{Body: io.NopCloser(l)}, l.ctx.Err()
}

func (l *slowLink) Read([]byte) (int, error) {
	if len(l.down) == 0 {
		return 0, io.EOF
	}
	l.clock.Advance(l.down[0])
	l.down = l.down[1:]
	return 1, l.ctx.Err()
}

func TestOnlyStalledRequestsTimeOut(t *testing.T) {
	slow, stalled := []time.Duration{stallMax - 1, stallMax - 1, stallMax - 1}, []time.Duration{1, stallMax}
	for _, c := range []struct {
		up, down []time.Duration
		want     error
	}{{slow, slow, nil}, {stalled, slow, errStalled}, {slow, stalled, errStalled}} {
		link := &slowLink{clock: clock.NewManual(mockTime), up: c.up, down: c.down}
		request := httptest.NewRequest(http.MethodPut, "/", io.NewSectionReader(&loan{data: []byte("abc")}, 0, 3))
		resp, err := watchdog{link, link.clock}.RoundTrip(request)
		if err == nil {
			link.clock.Advance(2 * stallMax) // The caller may be busy with something else.
			_, err = io.ReadAll(resp.Body)
			must(t, resp.Body.Close())
		}
		if !errors.Is(err, c.want) {
			t.Errorf("upload %v, download %v: got %v, want %v", c.up, c.down, err, c.want)
		}
	}
}
