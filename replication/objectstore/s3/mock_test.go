package s3

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// These tests cover the behavior of Amazon S3 that SeaweedFS does not show. The tests against a real
// server are in integration/support/seaweed.

const mockPageKeys = 2

var mockTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// hastyClock skips the pauses between attempts. Only Advance makes a request stall.
type hastyClock struct{ *clock.Manual }

func (hastyClock) NewTimer(time.Duration) clock.Timer { return clock.Real().NewTimer(0) }

type mockObject struct {
	data   []byte
	writer string
}

// mock is an S3 server with the bucket "bucket". A script replaces its next responses.
type mock struct {
	*httptest.Server
	clock hastyClock

	mu       lockorder.Mutex[lockorder.Leaf]
	objects  map[string]mockObject
	script   []http.HandlerFunc // nil is the normal response
	requests []*http.Request
}

// isolate hides the machine's AWS settings, and turns the instance metadata service off.
func isolate(t *testing.T) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

func newMock(t *testing.T, start func(http.Handler) *httptest.Server) *mock {
	isolate(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "env-key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hidden")
	m := &mock{clock: hastyClock{clock.NewManual(mockTime)}, objects: map[string]mockObject{}}
	m.Server = start(m)
	t.Cleanup(m.Close)
	return m
}

func (m *mock) options() Options {
	return Options{Bucket: "bucket", Endpoint: m.URL, FS: vfs.OS(), Clock: m.clock, metadataTimeout: time.Minute}
}

func openMock(t *testing.T) (*mock, objectstore.Store) {
	m := newMock(t, httptest.NewServer)
	s, err := Open(t.Context(), m.options())
	must(t, err)
	return m, s
}

// play sets the script, and forgets the requests so far.
func (m *mock) play(script ...http.HandlerFunc) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.script, m.requests = script, nil
}

func (m *mock) seen() []*http.Request {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests
}

func (m *mock) set(key, data string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects[key] = mockObject{data: []byte(data)}
}

func (m *mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	m.requests = append(m.requests, r.Clone(r.Context()))
	handler := m.serve
	if len(m.script) > 0 {
		if m.script[0] != nil {
			handler = m.script[0]
		}
		m.script = m.script[1:]
	}
	m.mu.Unlock()
	// net/http repeats some requests by itself if a reused connection fails, which would upset the counts.
	w.Header().Set("Connection", "close")
	handler(w, r)
}

func (m *mock) serve(w http.ResponseWriter, r *http.Request) {
	data, _ := io.ReadAll(r.Body) // The checksum finds a short body.
	key := strings.TrimPrefix(r.URL.Path, "/bucket/")
	m.mu.Lock()
	defer m.mu.Unlock()
	object, exists := m.objects[key]
	switch {
	case key == "":
		m.list(w, max(r.URL.Query().Get("start-after"), r.URL.Query().Get("continuation-token")))
	case r.Method == http.MethodPut && r.Header.Get("Content-MD5") != contentMD5(data):
		refuse(400, "BadDigest")(w, r)
	case r.Method == http.MethodPut && exists && r.Header.Get("If-None-Match") == "*":
		refuse(412, "PreconditionFailed")(w, r)
	case r.Method == http.MethodPut:
		m.objects[key] = mockObject{data, r.Header.Get(writerHeader)}
	case r.Method == http.MethodDelete:
		delete(m.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case !exists:
		refuse(404, "NoSuchKey")(w, r)
	default:
		w.Header().Set("ETag", `"`+contentMD5(object.data)+`"`)
		w.Header().Set(writerHeader, object.writer)
		http.ServeContent(w, r, "", mockTime, bytes.NewReader(object.data))
	}
}

func (m *mock) list(w io.Writer, after string) {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(m.objects)), func(key string) bool { return key <= after })
	fmt.Fprint(w, `<?xml version="1.0"?><ListBucketResult>`)
	if len(keys) > mockPageKeys {
		keys = keys[:mockPageKeys]
		fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>", keys[len(keys)-1])
	}
	for _, key := range keys {
		fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", key)
	}
	fmt.Fprint(w, "</ListBucketResult>")
}

func refuse(status int, code string) http.HandlerFunc {
	return reply(status, "<Error><Code>"+code+"</Code><Message>as scripted</Message></Error>")
}

func reply(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

// breakOff serves a request, but closes the connection after n bytes of the response's body.
func (m *mock) breakOff(n int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		whole := httptest.NewRecorder()
		m.serve(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.Header().Set("Content-Length", fmt.Sprint(whole.Body.Len()))
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Bytes()[:n])
	}
}

// applyThen serves a request, but sends another response.
func (m *mock) applyThen(respond http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		m.serve(httptest.NewRecorder(), r)
		respond(w, r)
	}
}

func hangUp(w http.ResponseWriter, _ *http.Request) {
	if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		_ = conn.Close()
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// wantError also checks that the error does not have the secret of these tests.
func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "hidden") {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}
