package s3

import (
	"errors"
	"net/http/httptest"
	"testing"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

func TestStorageThatRefusesConditions(t *testing.T) {
	m, s := openMock(t)
	lastCondition := func() string { return m.seen()[len(m.seen())-1].Header.Get("If-None-Match") }
	m.play(nil, refuse(501, "NotImplemented"), refuse(501, "NotImplemented"))
	wantError(t, s.PutIfAbsent(t.Context(), "a", []byte("data")), "501 NotImplemented")
	must(t, s.PutIfAbsent(t.Context(), "a", []byte("data")))
	if lastCondition() != "*" {
		t.Error("a 501 with another cause has ended the conditional writes")
	}

	m.play(nil, refuse(501, "NotImplemented"))
	must(t, s.PutIfAbsent(t.Context(), "b", []byte("first")))
	if err := s.PutIfAbsent(t.Context(), "b", []byte("second")); !errors.Is(err, objectstore.ErrExists) {
		t.Errorf("a second write gives %v", err)
	}
	m.play()
	must(t, s.PutIfAbsent(t.Context(), "c", []byte("data")))
	if len(m.seen()) != 2 || lastCondition() != "" {
		t.Errorf("%d requests, and the condition %q", len(m.seen()), lastCondition())
	}
}

func TestEveryUploadRequestsTheEncryption(t *testing.T) {
	m := newMock(t, httptest.NewServer)
	for _, c := range []struct{ algorithm, key, want string }{
		{"", "", ""}, {"AES256", "", "AES256"}, {"", "alias/backups", "aws:kms"}, {"aws:kms:dsse", "1234", "aws:kms:dsse"},
	} {
		o := m.options()
		o.Encryption, o.KMSKey = c.algorithm, c.key
		s, err := Open(t.Context(), o)
		must(t, err)
		m.play()
		must(t, s.Put(t.Context(), "empty", nil))
		must(t, s.PutIfAbsent(t.Context(), "new"+c.want, []byte("data")))
		for _, r := range m.seen() {
			got := [2]string{
				r.Header.Get("X-Amz-Server-Side-Encryption"), r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"),
			}
			// Amazon refuses a read that has these headers.
			if want := map[string][2]string{"PUT": {c.want, c.key}}[r.Method]; got != want {
				t.Errorf("%+v: %s has %q", c, r.Method, got)
			}
		}
	}
	o := m.options()
	o.Encryption, o.KMSKey = "AES256", "1234"
	_, err := Open(t.Context(), o)
	wantError(t, err, "takes no KMS key")
}
