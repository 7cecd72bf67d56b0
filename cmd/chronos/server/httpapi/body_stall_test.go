package httpapi

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/iotest"
)

func TestAStalledBodyIsNotInvalid(t *testing.T) {
	for cause, want := range map[error]int{
		os.ErrDeadlineExceeded:                   http.StatusServiceUnavailable,
		io.ErrUnexpectedEOF:                      http.StatusServiceUnavailable,
		errors.New("malformed chunked encoding"): http.StatusBadRequest,
	} {
		r := httptest.NewRequest(http.MethodPost, "/", iotest.ErrReader(cause))
		r.Header.Set("Content-Type", "application/json")
		if _, err := readText(r); problemOf(err).Status != want {
			t.Errorf("%v: got %v, want the status %d", cause, err, want)
		}
	}
}
