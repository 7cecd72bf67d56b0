package httpapi_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	batchesQuery = "?broker=1&topic_id=000102030405060708090a0b0c0d0e0f&partition=0&log=partition&from=0"
	batchesPath  = "/v1/backup/cuts/c1/batches" + batchesQuery
)

// backups is an httpapi.Backups whose methods fail with err.
type backups struct {
	err   error
	calls atomic.Int32
	read  atomic.Pointer[cut.ReadRequest]
	last  *cut.Completed
}

func (b *backups) call() error {
	b.calls.Add(1)
	return b.err
}

func (b *backups) Take(context.Context, ...string) (*cut.Cut, error) {
	return &cut.Cut{ID: "c1", Metadata: []byte("secret"), Partitions: []cut.Partition{{
		Topic: "orders", Producers: []byte{1}, Logs: [2]cut.Log{{End: 9, GapsBelow: 2, Last: cut.BatchID{CRC: 7}}},
	}}}, b.call()
}

func (b *backups) Read(_ context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	b.read.Store(&r)
	return append(dst, "batches"...), b.call()
}

func (b *backups) Renew(context.Context, cut.ID) error   { return b.call() }
func (b *backups) Release(context.Context, cut.ID) error { return b.call() }

func (b *backups) Record(_ context.Context, c cut.Completed) error {
	b.last = &c
	return b.call()
}

func (b *backups) Newest(context.Context) (cut.Completed, bool) {
	if b.last == nil {
		return cut.Completed{}, false
	}
	return *b.last, true
}

func TestBackupResponses(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	httpapi.CheckSchema(t, "Cut", x.expect(x.as("admin", "POST /v1/backup/cuts"), 200).Body.Bytes())
	for _, want := range []cut.ReadRequest{
		{Cut: "c1", MaxBytes: 1},
		{
			Cut: "c2", Broker: 3, TopicID: metadata.TopicID{15: 0xff}, Index: 4, Log: progress.Staging, From: 1 << 40,
			After: &cut.BatchID{Epoch: -1, CRC: 1<<32 - 1}, MaxBytes: cut.ReadBytesMax,
		},
	} {
		w := x.expect(x.as("admin", "GET "+httpapi.BatchesPath(want)), 200)
		if got := *x.backups.read.Load(); !reflect.DeepEqual(got, want) || w.Body.String() != "batches" {
			t.Errorf("got %q for %+v, want %+v", w.Body, got, want)
		}
		wantTexts(t, fmt.Sprint(w.Header()), "Content-Length:[7]", httpapi.BatchesMediaType, "no-store")
	}
	x.expect(x.as("admin", "GET /v1/backup/last"), 200, "{}")
	const done = `{"id":"b-1","taken_at_ms":5,"bytes":9}`
	x.expect(x.as("admin", "PUT /v1/backup/last "+done), 200)
	httpapi.CheckSchema(t, "LastBackup", x.expect(x.as("admin", "GET /v1/backup/last"), 200, done).Body.Bytes())
	wantTexts(t, x.CloseAudit(), "cut taken for a backup cut=c1", "backup completed backup=b-1", "!secret")
}

func TestInvalidBackupRequests(t *testing.T) {
	x := newSecureNode(t, authz.Off)
	for _, test := range []struct{ old, new, want string }{
		{"c1", "c-1", "the cut's ID"},
		{"c1", strings.Repeat("c", 65), "the cut's ID"},
		{"broker=1&", "", "broker is required"},
		{"partition=0", "partition=2147483648", "from 0 to 2147483647"},
		{"=0001", "=01", "32 hexadecimal digits"},
		{"log=partition", "log=2", "want partition or staging"},
		{"from=0", "from=-1", "from is"},
		{"from=0", "from=0&after_crc=1", "after_epoch is required"},
		{"from=0", "from=0&max_bytes=4MiB", "max_bytes is"},
	} {
		x.expect(x.as("", "GET "+strings.Replace(batchesPath, test.old, test.new, 1)), 400, test.want)
	}
	for body, want := range map[string]string{
		`{"taken_at_ms":1}`: "id is", `{"id":"a\nb","taken_at_ms":1}`: "id is", `{"id":"b"}`: "taken_at_ms is 0",
		`{"id":"b","taken_at_ms":9999999999999}`: "in the past", `{"id":"b","taken_at_ms":1,"bytes":-1}`: "negative",
	} {
		x.expect(x.as("", "PUT /v1/backup/last "+body), 400, want)
	}
	if n := x.backups.calls.Load(); n != 0 {
		t.Errorf("%d invalid requests have reached the backend", n)
	}
}

// The loop also shows that a failed read frees its buffer, because there are fewer buffers than reads.
func TestErrorsOfACutSurviveTheAPI(t *testing.T) {
	x := newNode(t, 0, false)
	statuses := map[error]int{cut.ErrGone: 410, cut.ErrDiverged: 409, cut.ErrInvalid: 400, cut.ErrUnavailable: 503}
	for want, status := range statuses {
		x.backups.err = fmt.Errorf("broker 2: %w", want)
		for _, line := range []string{
			"GET " + batchesPath, "GET " + batchesPath, "GET " + batchesPath, "POST /v1/backup/cuts",
			"POST /v1/backup/cuts/c1/renew", "DELETE /v1/backup/cuts/c1",
		} {
			method, target, _ := strings.Cut(line, " ")
			if p := x.mustFail(request(method, target, "")); p.Status != status || !errors.Is(p.CutError(), want) {
				t.Errorf("%s: got %+v for %v", line, p, want)
			}
		}
	}
}

func TestAuditModeProtectsBackups(t *testing.T) {
	x := newSecureNode(t, authz.Audit)
	for _, line := range []string{"POST /v1/backup/cuts", "GET " + batchesPath} {
		x.SetACLs()
		x.expect(x.as("", line), 401)
		x.expect(x.as("alice", line), 403, "Read on the cluster")
		x.SetACLs(grant(acl.OfCluster(), acl.Read)...)
		x.expect(x.as("alice", line), 200)
	}
}

// stalledWriter is the connection of a client that does not read.
type stalledWriter struct {
	http.ResponseWriter
	writing chan<- struct{}
	resume  <-chan struct{}
}

func (w stalledWriter) Write(p []byte) (int, error) {
	w.writing <- struct{}{}
	<-w.resume
	return len(p), nil
}

func TestStalledBackupsHoldOnlyTheirBuffers(t *testing.T) {
	x := newNode(t, 0, false)
	writing, resume := make(chan struct{}), make(chan struct{})
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			x.api.ServeHTTP(stalledWriter{httptest.NewRecorder(), writing, resume}, request("GET", batchesPath, ""))
		})
		<-writing
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	wantTexts(t, x.mustFail(request("GET", batchesPath, "").WithContext(ended)).Detail, "other reads")
	x.mustSucceed("POST", "/v1/backup/cuts/c1/renew", "", new(struct{}))
	close(resume)
	readers.Wait()
	if w := x.do(request("GET", batchesPath, "")); w.Code != 200 {
		t.Error(w.Code, w.Body)
	}
}
