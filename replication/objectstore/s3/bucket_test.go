package s3

import (
	"context"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func read(ctx context.Context, s objectstore.Store, key string) (string, error) {
	r, err := s.Get(ctx, key)
	if err != nil {
		return "", err
	}
	data, err := io.ReadAll(r)
	return string(data), errors.Join(err, r.Close())
}

func wantObject(t *testing.T, s objectstore.Store, key, want string) {
	t.Helper()
	if got, err := read(t.Context(), s, key); got != want || err != nil {
		t.Errorf("%s is %q (%v), want %q", key, got, err, want)
	}
}

func keys(ctx context.Context, s objectstore.Store) (keys []string, err error) {
	for o, err := range s.List(ctx, "") {
		if err != nil {
			return keys, err
		}
		keys = append(keys, o.Key)
	}
	return keys, nil
}

func TestTransientFailuresAreRetried(t *testing.T) {
	m, s := openMock(t)
	hang := func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		m.clock.Advance(stallMax)
		<-r.Context().Done()
	}
	failures := []http.HandlerFunc{
		refuse(500, "InternalError"), refuse(503, "SlowDown"), refuse(400, "RequestTimeout"), refuse(400, "BadDigest"),
		reply(502, "<html>Bad Gateway"), reply(429, ""), hangUp, refuse(307, "TemporaryRedirect"),
		refuse(400, "KMS.ThrottlingException"),
	}
	m.play(failures...)
	must(t, s.Put(t.Context(), "a", []byte("data")))
	if got := m.seen()[0].Header.Get("X-Amz-Content-Sha256"); got != "UNSIGNED-PAYLOAD" {
		t.Errorf("the upload was hashed a second time: %s", got)
	}
	m.play(append(failures, hang)...)
	wantObject(t, s, "a", "data")
	m.play(refuse(503, "SlowDown"), m.applyThen(hangUp), refuse(404, "NoSuchKey"))
	must(t, s.Delete(t.Context(), "a"))
	if _, err := read(t.Context(), s, "a"); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("the deleted object: %v", err)
	}

	m.play(slices.Repeat([]http.HandlerFunc{refuse(503, "SlowDown")}, attemptsMax+1)...)
	wantError(t, s.Put(t.Context(), "a", nil), "write s3://bucket/a: "+m.URL+" returned 503 SlowDown")
	if got := len(m.seen()); got != attemptsMax {
		t.Errorf("Put gave up after %d requests, want %d", got, attemptsMax)
	}
}

func TestFailuresWithStatus200(t *testing.T) {
	m, s := openMock(t)
	failures := []http.HandlerFunc{refuse(200, "InternalError"), reply(200, "<!DOCTYPE html><html>Sign in</html>")}
	m.play(failures...)
	must(t, s.Put(t.Context(), "a", []byte("<Error></Error>")))
	wantObject(t, s, "a", "<Error></Error>")
	m.play(failures...)
	must(t, s.Delete(t.Context(), "a"))
	if _, err := read(t.Context(), s, "a"); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("the deleted object: %v", err)
	}

	endless := reply(200, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")
	m.play(slices.Repeat([]http.HandlerFunc{endless}, attemptsMax)...)
	_, err := keys(t.Context(), s)
	wantError(t, err, "s3://bucket/: "+m.URL+": Truncated response")
}

func TestPermanentFailuresAreExplained(t *testing.T) {
	m, s := openMock(t)
	for _, c := range []struct {
		status     int
		code, text string
		is         error
	}{
		{403, "AccessDenied", "need the permission s3:PutObject", objectstore.ErrDenied},
		{403, "InvalidObjectState", "has archived the object; restore it", objectstore.ErrDenied},
		{403, "AccountProblem", "403 AccountProblem", objectstore.ErrDenied},
		{400, "IllegalLocationConstraintException", "check --s3-region", nil},
		{403, "QuotaExceeded", "QuotaExceeded", objectstore.ErrFull},
		{507, "XMinioStorageFull", "XMinioStorageFull", objectstore.ErrFull},
		{403, "RequestTimeTooSkewed", "set the clock", nil},
		{404, "NoSuchBucket", `has no bucket "bucket"`, nil},
		{403, "AccessDenied", "demands server-side encryption, which --s3-sse", objectstore.ErrDenied},
		{403, "KMS.AccessDeniedException", "kms:GenerateDataKey", objectstore.ErrDenied},
		{400, "KMS.NotFoundException", "--s3-sse-kms-key", nil},
		{403, "PathStyleDomainForbidden", "--s3-addressing virtual", nil},
	} {
		m.play(nil, refuse(c.status, c.code))
		err := s.PutIfAbsent(t.Context(), "a", []byte("data"))
		wantError(t, err, c.text)
		if c.code != "AccessDenied" && strings.Contains(err.Error(), "need the permission") {
			t.Errorf("%s blames the permissions: %v", c.code, err)
		}
		for _, kind := range []error{
			objectstore.ErrDenied, objectstore.ErrFull, objectstore.ErrNotFound, objectstore.ErrExists,
		} {
			if errors.Is(err, kind) != errors.Is(c.is, kind) {
				t.Errorf("%s gives %v, want %v", c.code, err, c.is)
			}
		}
		if got := len(m.seen()); got != 2 {
			t.Errorf("%s: %d requests, want 2", c.code, got)
		}
	}
}

// TestPutIfAbsent scripts pairs of requests: each attempt reads, and then writes.
func TestPutIfAbsent(t *testing.T) {
	m, s := openMock(t)
	conflict := refuse(409, "ConditionalRequestConflict")
	rivalWins := func(key string, then http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			m.set(key, "data") // Equal contents do not make the object the caller's.
			then(w, r)
		}
	}
	for key, c := range map[string]struct {
		script []http.HandlerFunc
		want   error
	}{
		"conflict":           {[]http.HandlerFunc{nil, conflict}, nil},
		"lost response":      {[]http.HandlerFunc{nil, m.applyThen(hangUp)}, nil},
		"applied with a 500": {[]http.HandlerFunc{nil, m.applyThen(refuse(500, "InternalError"))}, nil},
		"applied late":       {[]http.HandlerFunc{nil, m.applyThen(hangUp), refuse(404, "NoSuchKey")}, nil},
		"rival":              {[]http.HandlerFunc{nil, rivalWins("rival", m.serve)}, objectstore.ErrExists},
		"rival, conflict":    {[]http.HandlerFunc{nil, rivalWins("rival, conflict", conflict)}, objectstore.ErrExists},
		"rival, hang-up":     {[]http.HandlerFunc{nil, rivalWins("rival, hang-up", hangUp)}, objectstore.ErrExists},
	} {
		m.play(c.script...)
		if err := s.PutIfAbsent(t.Context(), key, []byte("data")); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", key, err, c.want)
		}
		wantObject(t, s, key, "data")
	}
}

func TestDownloadContinuesAfterABreak(t *testing.T) {
	m, s := openMock(t)
	const data = "abcdefghijklmnopqrstuvwxyz"
	m.set("a", data)
	// Breaks do not count against attemptsMax while the download makes progress.
	m.play(append(slices.Repeat([]http.HandlerFunc{m.breakOff(1)}, attemptsMax+1), m.breakOff(0), hangUp)...)
	wantObject(t, s, "a", data)

	m.play(m.breakOff(3), func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Range")
		m.serve(w, r)
	})
	_, err := read(t.Context(), s, "a")
	wantError(t, err, "cannot send the rest")

	m.play(slices.Repeat([]http.HandlerFunc{m.breakOff(0)}, attemptsMax)...)
	_, err = read(t.Context(), s, "a")
	wantError(t, err, "broke off")
	if errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a network failure looks like a truncated object: %v", err)
	}

	m.play(m.breakOff(3), func(w http.ResponseWriter, r *http.Request) {
		m.set("a", strings.ToUpper(data))
		m.serve(w, r)
	})
	_, err = read(t.Context(), s, "a")
	wantError(t, err, "replaced while it was being read")
}

func TestGetRange(t *testing.T) {
	m, s := openMock(t)
	m.set("a", "abcdefgh")
	want := func(at int64, n int, text string, script ...http.HandlerFunc) {
		t.Helper()
		m.play(script...)
		if got, err := s.GetRange(t.Context(), "a", at, n); err != nil || string(got) != text {
			t.Errorf("%d bytes from byte %d are %q (%v), want %q", n, at, got, err, text)
		}
	}
	ignoreRange := func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Range")
		m.serve(w, r)
	}
	want(0, 1, "a")
	want(6, 5, "gh")
	want(8, 1, "")
	want(2, 3, "cde", m.breakOff(1), m.breakOff(0), refuse(503, "SlowDown"))
	want(0, 2, "ab", ignoreRange)

	m.play(slices.Repeat([]http.HandlerFunc{ignoreRange}, attemptsMax)...)
	_, err := s.GetRange(t.Context(), "a", 2, 3)
	wantError(t, err, "from a given byte")
	m.play(slices.Repeat([]http.HandlerFunc{m.breakOff(1)}, attemptsMax)...)
	if got, err := s.GetRange(t.Context(), "a", 2, 3); err == nil {
		t.Errorf("a network failure looks like the short object %q", got)
	}
	m.play()
	if _, err := s.GetRange(t.Context(), "b", 0, 1); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("a missing object gives %v", err)
	}
}

func TestListIsCompleteOrFails(t *testing.T) {
	m, s := openMock(t)
	want := []string{"a", "b", "c", "d/e", "f", "g"}
	for _, key := range append([]string{"d/"}, want...) {
		m.set(key, "")
	}
	emptyPage := reply(200, "<ListBucketResult><IsTruncated>true</IsTruncated>"+
		"<NextContinuationToken>b</NextContinuationToken></ListBucketResult>")
	m.play(nil, emptyPage, refuse(503, "SlowDown"), m.breakOff(60), nil, refuse(200, "InternalError"))
	if got, err := keys(t.Context(), s); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}

	m.play(nil, refuse(403, "AccessDenied"))
	_, err := keys(t.Context(), s)
	wantError(t, err, "s3:ListBucket")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, err = range s.List(ctx, "") {
		cancel()
	}
	if !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled list ended with %v", err)
	}
}

func TestOpenFindsTheRegion(t *testing.T) {
	m := newMock(t, httptest.NewServer)
	for _, refusal := range []http.HandlerFunc{
		reply(400, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-north-1</Region></Error>"),
		func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Amz-Bucket-Region", "eu-north-1")
			refuse(301, "PermanentRedirect")(w, r)
		},
	} {
		o := m.options()
		m.play(refusal)
		s, err := Open(t.Context(), o)
		must(t, err)
		must(t, s.Put(t.Context(), "a", nil))
		if got := m.seen()[2].Header.Get("Authorization"); !strings.Contains(got, "/eu-north-1/s3/") {
			t.Errorf("the upload is signed with %s", got)
		}
		o.Region = "us-west-2"
		m.play(refusal)
		_, err = Open(t.Context(), o)
		wantError(t, err, "in the region eu-north-1, not us-west-2; use --s3-region eu-north-1")
	}
}

func TestOpenRefuses(t *testing.T) {
	m := newMock(t, httptest.NewServer)
	for text, response := range map[string]http.HandlerFunc{
		"need the permission s3:ListBucket": refuse(403, "AccessDenied"),
		"not a web console":                 reply(200, "<html><body>Sign in</body></html>"),
		"cannot reach " + m.URL:             hangUp,
	} {
		m.play(slices.Repeat([]http.HandlerFunc{response}, openAttemptsMax)...)
		_, err := Open(t.Context(), m.options())
		wantError(t, err, text)
	}
}

func TestTLS(t *testing.T) {
	m := newMock(t, httptest.NewTLSServer)
	o := m.options()
	_, err := Open(t.Context(), o)
	wantError(t, err, "set AWS_CA_BUNDLE")

	bundle := filepath.Join(t.TempDir(), "ca.pem")
	t.Setenv("AWS_CA_BUNDLE", bundle)
	_, err = Open(t.Context(), o)
	wantError(t, err, "read the CA bundle")
	must(t, vfs.OS().WriteFileAtomic(bundle, m.Certificate().Raw))
	_, err = Open(t.Context(), o)
	wantError(t, err, "PEM format")
	must(t, vfs.OS().WriteFileAtomic(bundle, pem.EncodeToMemory(&pem.Block{
		Type: "CERTIFICATE", Bytes: m.Certificate().Raw,
	})))
	s, err := Open(t.Context(), o)
	must(t, err)
	must(t, s.Put(t.Context(), "a", []byte("data")))
	wantObject(t, s, "a", "data")

	o.Endpoint = strings.Replace(m.URL, "https", "http", 1)
	_, err = Open(t.Context(), o)
	wantError(t, err, "use the endpoint "+m.URL)
}
