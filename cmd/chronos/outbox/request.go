package outbox

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	rowsMax = ingest.RecordsMax
	// batchBytesMax limits the rows of a request with several. With what the forwarder adds, the
	// body stays below 1 MiB, which proxies accept by default.
	batchBytesMax = 896 << 10
	// recordBytesMax is the server's limit for a body, less what the forwarder adds.
	recordBytesMax = 4<<20 - 128
	// usualWait is the part of a row's wait that does not shorten its delay. Requests differ in
	// their duration, so an exact deduction could swap the due times of two rows.
	usualWait = time.Second
)

// fitting returns the rows whose records were read, or else the first, which is too large.
func fitting(rows []row) []row {
	if n := slices.IndexFunc(rows, func(r row) bool { return len(r.text) < r.bytes }); n >= 0 {
		return rows[:max(n, 1)]
	}
	return rows
}

// route is where the records of a request with one schedule ID go. The server has the same rule,
// and refuses a request that breaks it.
type route struct {
	fields                  string
	isUsed, isFixed, recurs bool
}

// join adds a record. It returns false if that might go to another partition than the earlier ones.
func (to route) join(r *record) (route, bool) {
	if to.isUsed && (to.recurs || r.recurs) {
		return to, false
	}
	if r.cancels && r.route == "" { // It follows the others.
		to.isUsed = true
		return to, true
	}
	isSame := !to.isFixed || to.fields == r.route
	return route{fields: r.route, isUsed: true, isFixed: true, recurs: r.recurs}, isSame
}

// request is the longest prefix of a queue's rows that may be sent together.
type request struct {
	records []record
	// invalid is set if the first row need not be sent to be refused. records then has only that.
	invalid error
	// waited is what the last record's delay is shortened by.
	waited time.Duration
	body   []byte
}

// newRequest takes at least the first row. No delay is shortened by more than waitedMax.
func newRequest(queue string, rows []row, waitedMax time.Duration) (q request) {
	var p parser
	routes, keys := map[string]route{}, make(map[string]bool, len(rows))
	q.records = make([]record, 0, len(rows))
	for i, one := range rows {
		r, err := p.parse(one)
		if i == 0 && err == nil {
			err = metadata.ValidTopicName(queue)
		}
		if i == 0 && err != nil {
			return request{records: []record{r}, invalid: err}
		}
		// The partitions of a request append concurrently, so a name has an order only within one.
		joined, isInOrder := routes[r.id].join(&r)
		if err != nil || !isInOrder || keys[r.key] {
			break
		}
		if r.id != "" {
			routes[r.id] = joined
		}
		keys[r.key] = r.key != ""
		q.records = append(q.records, r)
	}
	// A single record goes without a list, so that its error names no index.
	isList := len(q.records) > 1
	if isList {
		q.body = append(q.body, `{"records":[`...)
	}
	q.waited = waitedMax
	for i := range q.records {
		if i > 0 {
			q.body = append(q.body, ',')
		}
		q.waited = max(0, min(q.waited, q.records[i].age-usualWait))
		q.body = q.records[i].appendTo(q.body, q.waited)
	}
	if isList {
		q.body = append(q.body, "]}"...)
	}
	return q
}

// outcome is what a response means for the records of its request.
type outcome struct {
	stored []record
	failed []row
	// invalid says that one of the failed rows will never be accepted. problem says that they
	// must wait. At most one of them is set.
	invalid, problem error
}

// errMissingQueue is the problem of a queue that does not exist.
var errMissingQueue = errors.New("the queue is missing")

func (q *request) outcomeOf(receipts []httpapi.Receipt, err error) (o outcome) {
	p, isProblem := errors.AsType[*httpapi.Problem](err)
	if isProblem {
		receipts = p.Receipts
	}
	for i, r := range q.records {
		if len(receipts) == len(q.records) && receipts[i].Error == "" {
			o.stored = append(o.stored, r)
		} else {
			o.failed = append(o.failed, r.row)
		}
	}
	isUnknown := isProblem && strings.HasSuffix(p.Type, ":unknown-topic")
	switch {
	case len(o.failed) == 0:
	case err == nil:
		o.problem = fmt.Errorf("the response has no receipts for %d records; is that a ChronosDB server?",
			len(q.records))
	case !isProblem:
		o.problem = err
	case p.Status == http.StatusBadRequest, p.Status == http.StatusRequestEntityTooLarge,
		isUnknown && strings.Contains(p.Detail, " has no partition "):
		o.invalid = err
	case isUnknown:
		o.problem = fmt.Errorf("%w: %w", errMissingQueue, err)
	default: // A permission, a limit or a config of the queue is not the fault of a row.
		o.problem = err
	}
	return o
}
