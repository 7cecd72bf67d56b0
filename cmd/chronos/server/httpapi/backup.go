package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// The paths of the backup routes.
const (
	CutsPath       = "/v1/backup/cuts"
	LastBackupPath = "/v1/backup/last"

	cutPath = CutsPath + "/{id}"
)

const (
	// BatchesMediaType is the Content-Type of a response with record batches.
	BatchesMediaType = "application/octet-stream"
	// batchReadsMax limits the responses with batches that are being read or sent, to bound memory.
	batchReadsMax = 8
	// clockSkewMax is how far the clock of the broker that took a cut may be ahead of this one's.
	clockSkewMax = time.Hour
)

// Backups is the backend of the backup routes. *cutter.Service implements it and documents the
// methods.
type Backups interface {
	cut.Source
	Newest(ctx context.Context) (cut.Completed, bool)
}

// LastBackup is the response of GET and PUT /v1/backup/last.
type LastBackup struct {
	Backup *cut.Completed `json:"backup,omitempty"` // nil if no running broker knows of a backup
}

// cutErrors pairs the errors of package cut with the problems that stand for them.
var cutErrors = []struct {
	err  error
	kind problemKind
}{
	{cut.ErrGone, kindCutGone},
	{cut.ErrDiverged, kindDiverged},
	{cut.ErrInvalid, kindInvalid},
	{cut.ErrUnavailable, kindUnavailable},
}

// CutError returns the error of package cut that a backup route's problem stands for, or nil.
func (p *Problem) CutError() error {
	for _, e := range cutErrors {
		if p.Type == problemTypePrefix+e.kind.name {
			return e.err
		}
	}
	if p.Status == http.StatusServiceUnavailable {
		return cut.ErrUnavailable
	}
	return nil
}

// cutProblem converts the errors of package cut, and returns other errors unchanged.
func cutProblem(err error) error {
	for _, e := range cutErrors {
		if errors.Is(err, e.err) {
			return problemf(e.kind, "%v", err)
		}
	}
	return err
}

// mayBackUp requires Read on the cluster, even in the audit mode: a cut has the credentials of all
// users, which no other request reveals.
func mayBackUp(c *call) error {
	c.operation, c.resource = acl.Read, acl.OfCluster()
	if !c.authorizer().Require(c.caller.Client, c.operation, c.resource) {
		return c.caller.Deny("not authorized: a backup needs Read on the cluster")
	}
	return nil
}

var (
	cutIDPattern    = regexp.MustCompile(`^[0-9A-Za-z]{1,64}$`)
	backupIDPattern = regexp.MustCompile(`^[0-9A-Za-z._:-]{1,128}$`)
)

// onCut returns a handler for a route with the ID of a cut in its path.
func onCut(handle func(*call, cut.ID) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		id := c.request.PathValue("id")
		if !cutIDPattern.MatchString(id) {
			return nil, invalidf("the cut's ID is %.80q; want the id that POST %s has returned", id,
				CutsPath)
		}
		response, err := handle(c, cut.ID(id))
		return response, cutProblem(err)
	}
}

// mayLackParameter has the patterns of cut.Source.Take, separated by commas.
const mayLackParameter = "may_lack"

// TakePath returns the path and the query of the POST request for a cut.
func TakePath(mayLack []string) string {
	return CutsPath + "?" + url.Values{mayLackParameter: {strings.Join(mayLack, ",")}}.Encode()
}

// LevelHeader has the highest feature level that a command knows.
const LevelHeader = "Chronos-Feature-Level"

func takeCut(c *call) (any, error) {
	mayLack := strings.FieldsFunc(url.Values(c.query).Get(mayLackParameter),
		func(r rune) bool { return r == ',' })
	taken, err := c.Backups.Take(c.ctx, mayLack...)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, problemf(kindTimedOut, "the brokers have not agreed on a cut within %s; the cluster "+
			"may lack a quorum", requestTimeout)
	} else if err != nil {
		return nil, cutProblem(err)
	}
	known, unstated := strconv.Atoi(c.request.Header.Get(LevelHeader))
	if unstated == nil && known >= metadata.LowestLevel && known < metadata.FeatureLevel {
		taken.Metadata, taken.TopicDefaults, err = metadata.Understate(taken.Metadata,
			taken.TopicDefaults, known)
	}
	if err != nil {
		return nil, err
	}
	c.audit("cut taken for a backup", zap.String("cut", string(taken.ID)),
		zap.Int("partitions", len(taken.Partitions)), zap.Int64("pause_us", taken.PauseMicros))
	return taken, nil
}

func renewCut(c *call, id cut.ID) (any, error) { return struct{}{}, c.Backups.Renew(c.ctx, id) }

func releaseCut(c *call, id cut.ID) (any, error) {
	if err := c.Backups.Release(c.ctx, id); err != nil {
		return nil, err
	}
	c.audit("cut released", zap.String("cut", string(id)))
	return struct{}{}, nil
}

func showLastBackup(c *call) (any, error) {
	if newest, ok := c.Backups.Newest(c.ctx); ok {
		return LastBackup{&newest}, nil
	}
	return LastBackup{}, nil
}

func recordBackup(c *call, b cut.Completed) (any, error) {
	switch {
	case !backupIDPattern.MatchString(b.ID):
		return nil, invalidf("id is %.40q; want up to 128 letters, digits, '.', '_', ':' and '-'", b.ID)
	case b.TakenAt <= 0 || b.TakenAt > c.Schedules.ClockState().Now.Add(clockSkewMax):
		// A time in the future would silence the alert about old backups.
		return nil, invalidf("taken_at_ms is %d; want the time of the cut, which is in the past",
			b.TakenAt)
	case b.Bytes < 0:
		return nil, invalidf("bytes is %d, but a size is never negative", b.Bytes)
	}
	if err := c.Backups.Record(c.ctx, b); err != nil {
		return nil, cutProblem(err)
	}
	c.audit("backup completed", zap.String("backup", b.ID), zap.Int64("bytes", b.Bytes))
	return LastBackup{&b}, nil
}

var batchesQuery = []string{
	"broker", "topic_id", "partition", "log", "from", "after_epoch", "after_crc", "max_bytes",
}

// logNames has the values of the parameter log, by progress.LogKind.
var logNames = []string{progress.PartitionLog: "partition", progress.Staging: "staging"}

// BatchesPath returns the path and the query of the GET request for r.
func BatchesPath(r cut.ReadRequest) string {
	path := fmt.Sprintf("%s/%s/batches?broker=%d&topic_id=%s&partition=%d&log=%s&from=%d&max_bytes=%d",
		CutsPath, url.PathEscape(string(r.Cut)), r.Broker, r.TopicID, r.Index, logNames[r.Log], r.From,
		r.MaxBytes)
	if r.After != nil {
		path += fmt.Sprintf("&after_epoch=%d&after_crc=%d", r.After.Epoch, r.After.CRC)
	}
	return path
}

// readRequestOf is the inverse of BatchesPath.
func readRequestOf(id cut.ID, q url.Values) (_ cut.ReadRequest, err error) {
	number := func(name string, lo, hi int64) int64 {
		n, parseErr := strconv.ParseInt(q.Get(name), 10, 64)
		if !q.Has(name) {
			err = cmp.Or(err, invalidf("parameter %s is required", name))
		} else if parseErr != nil || n < lo || n > hi {
			err = cmp.Or(err, invalidf("%s is %.40q; want a whole number from %d to %d", name,
				q.Get(name), lo, hi))
		}
		return n
	}
	r := cut.ReadRequest{
		Cut: id, Broker: int32(number("broker", 0, math.MaxInt32)),
		Index: int32(number("partition", 0, math.MaxInt32)),
		From:  batch.Offset(number("from", 0, math.MaxInt64)), MaxBytes: cut.ReadBytesMax,
	}
	if q.Has("max_bytes") {
		r.MaxBytes = int(min(number("max_bytes", 0, math.MaxInt64), cut.ReadBytesMax))
	}
	if q.Has("after_epoch") || q.Has("after_crc") {
		r.After = &cut.BatchID{
			Epoch: batch.LeaderEpoch(number("after_epoch", math.MinInt32, math.MaxInt32)),
			CRC:   uint32(number("after_crc", 0, math.MaxUint32)),
		}
	}
	if r.TopicID.UnmarshalText([]byte(q.Get("topic_id"))) != nil {
		return r, invalidf("topic_id is %.40q; want 32 hexadecimal digits", q.Get("topic_id"))
	}
	kind := slices.Index(logNames, q.Get("log"))
	if kind < 0 {
		return r, invalidf("log is %.40q; want partition or staging", q.Get("log"))
	}
	r.Log = progress.LogKind(kind)
	return r, err
}

// batchBuffers holds the *[]byte of responses that have been sent.
var batchBuffers = sync.Pool{New: func() any { return new(make([]byte, 0, cut.ReadBytesMax)) }}

// batches is a response that owns a buffer and a place in API.batchReads until it has been sent.
type batches struct {
	call   *call
	buffer *[]byte
	data   []byte // lies in buffer, unless a batch was too large for it
}

func readBatches(c *call, id cut.ID) (any, error) {
	r, err := readRequestOf(id, url.Values(c.query))
	if err != nil {
		return nil, err
	}
	if !c.api.batchReads.Take(c.ctx, c.caller.Principal) {
		return nil, c.waitError("other reads of a backup")
	}
	b := &batches{call: c, buffer: batchBuffers.Get().(*[]byte)}
	b.data, err = c.Backups.Read(c.ctx, (*b.buffer)[:0], r)
	if err != nil {
		b.release()
		return nil, err
	}
	return b, nil
}

func (b *batches) write(w http.ResponseWriter) {
	defer b.release()
	encoded{http.StatusOK, BatchesMediaType, b.data}.write(w)
}

func (b *batches) release() {
	batchBuffers.Put(b.buffer)
	b.call.api.batchReads.Release(b.call.caller.Principal, 1)
}
