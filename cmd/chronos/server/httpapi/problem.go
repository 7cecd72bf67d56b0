package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Problem is an error response in the problem details format of RFC 9457.
type Problem struct {
	Type   string `json:"type"` // stable identifier of the kind of problem
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"` // human-readable cause and remedy
	// Progress is the work that a bulk command completed before it failed.
	Progress *BulkResponse `json:"progress,omitempty"`
	// Redriven is the work that a redrive completed before it failed.
	Redriven *Redriven `json:"redriven,omitempty"`
	// Matched is the new count of a selection whose preview is stale.
	Matched *int64 `json:"matched,omitempty"`
	// Receipts says which records of a produce request are stored, and which have failed.
	Receipts []Receipt `json:"receipts,omitempty"`
	// Conflicts are the existing settings that keep a queue from being created.
	Conflicts []queue.Conflict `json:"conflicts,omitempty"`
}

// Error returns Detail.
func (p *Problem) Error() string { return p.Detail }

// problemKind is one type of problem.
type problemKind struct {
	name, title string
	status      int
}

const problemTypePrefix = "urn:chronosdb:problem:"

// The kinds of problems. openapi.yaml must list the same kinds.
var (
	kindInvalid     = problemKind{"invalid", "The request is not valid", http.StatusBadRequest}
	kindForbidden   = problemKind{"forbidden", "Forbidden", http.StatusForbidden}
	kindUnknownPath = problemKind{"unknown-path", "Unknown path", http.StatusNotFound}
	kindNotPending  = problemKind{"not-pending", "No such record is pending", http.StatusNotFound}
	kindUnknown     = problemKind{"unknown-topic", "No such topic or partition", http.StatusNotFound}
	kindMethod      = problemKind{"method", "Method not allowed", http.StatusMethodNotAllowed}
	kindTooLarge    = problemKind{
		"too-large", "The body is too large", http.StatusRequestEntityTooLarge,
	}
	kindMediaType = problemKind{
		"media-type", "The body is not JSON", http.StatusUnsupportedMediaType,
	}
	kindBusy        = problemKind{"busy", "Too many requests at once", http.StatusServiceUnavailable}
	kindUnavailable = problemKind{"unavailable", "Service unavailable", http.StatusServiceUnavailable}
	kindTimedOut    = problemKind{"timed-out", "Request timeout", http.StatusServiceUnavailable}
	kindInternal    = problemKind{"internal", "Internal server error", http.StatusInternalServerError}

	kindUnknownGroup = problemKind{"unknown-group", "No such group", http.StatusNotFound}
	kindHasMembers   = problemKind{"has-members", "The group has members", http.StatusConflict}
	kindRefused      = problemKind{"refused", "Conflict with the current state", http.StatusConflict}
	kindStale        = problemKind{"stale-preview", "The preview is stale", http.StatusConflict}

	kindUnknownRun = problemKind{"unknown-run", "No such run", http.StatusNotFound}
	kindUnknownJob = problemKind{"unknown-job", "No such job", http.StatusNotFound}
	kindJobState   = problemKind{"job-state", "The job cannot be changed now", http.StatusConflict}

	kindLockLost       = problemKind{"lock-lost", "The attempt is over", http.StatusConflict}
	kindInvalidReceipt = problemKind{"invalid-receipt", "Not a receipt", http.StatusBadRequest}
	kindForeignReceipt = problemKind{
		"foreign-receipt", "A receipt of another queue", http.StatusBadRequest,
	}

	kindUnknownRecord = problemKind{"unknown-record", "No such record", http.StatusNotFound}
	kindUnknownBroker = problemKind{"unknown-broker", "No such broker", http.StatusNotFound}
	kindUnknownUser   = problemKind{"unknown-user", "No such user", http.StatusNotFound}

	kindCutGone  = problemKind{"cut-gone", "No such cut", http.StatusGone}
	kindDiverged = problemKind{"diverged", "The log has another history", http.StatusConflict}

	kindUnauthenticated = problemKind{
		"unauthenticated", "Authentication is required", http.StatusUnauthorized,
	}

	kindThrottled = problemKind{"throttled", "The quota is exceeded", http.StatusTooManyRequests}

	// refusalKinds gives the kind for each status of an httpauth.Refusal.
	refusalKinds = map[int]problemKind{
		http.StatusUnauthorized: kindUnauthenticated, http.StatusForbidden: kindForbidden,
		http.StatusServiceUnavailable: kindUnavailable,
	}
)

func problemf(k problemKind, format string, args ...any) *Problem {
	return &Problem{
		Type: problemTypePrefix + k.name, Title: k.title, Status: k.status,
		Detail: fmt.Sprintf(format, args...),
	}
}

func invalidf(format string, args ...any) error { return problemf(kindInvalid, format, args...) }

// problemOf converts an error to a Problem. It hides the text of unexpected errors and disk errors,
// which may reveal internals such as file paths.
func problemOf(err error) *Problem {
	var p *Problem
	var refusal *httpauth.Refusal
	var failure *admin.Error
	var large *http.MaxBytesError
	var offline *partition.OfflineError
	switch {
	case errors.As(err, &p):
		return p
	case errors.As(err, &refusal):
		return problemf(refusalKinds[refusal.Status], "%s", refusal.Message)
	case errors.As(err, &failure):
		return problemf(adminKinds[failure.Kind], "%v", err)
	case errors.As(err, &large):
		return problemf(kindTooLarge, "the body exceeds the limit of %d bytes", large.Limit)
	case errors.Is(err, ingest.ErrInvalid):
		return problemf(kindInvalid, "%v", err)
	case errors.Is(err, ingest.ErrTooLarge):
		return problemf(kindTooLarge, "%v", err)
	case errors.Is(err, pending.ErrStale):
		return problemf(kindStale, "%v", err)
	case errors.Is(err, ingest.ErrRefused):
		return problemf(kindRefused, "%v", err)
	case errors.Is(err, ingest.ErrUnavailable), errors.Is(err, partition.ErrSiblingOffline):
		return problemf(kindUnavailable, "%v", err)
	case errors.Is(err, pending.ErrNotPending):
		return problemf(kindNotPending, "%v%s", err, historyAdvice)
	case errors.Is(err, metadata.ErrUnknownTopic), errors.Is(err, metadata.ErrUnknownTopicID),
		errors.Is(err, partition.ErrUnknownPartition):
		return problemf(kindUnknown, "%v", err)
	case errors.Is(err, pending.ErrBadCursor), errors.Is(err, pending.ErrBadFilter),
		errors.Is(err, pending.ErrInvalidDue), errors.Is(err, groups.ErrInvalidGroupID),
		errors.Is(err, jobs.ErrBadCursor):
		return problemf(kindInvalid, "%v", err)
	case errors.Is(err, share.ErrNotShareGroup):
		return problemf(kindUnknownGroup, "%v", err)
	case errors.Is(err, ledger.ErrUnknownJob):
		return problemf(kindUnknownJob, "%v", err)
	case errors.Is(err, ledger.ErrJobState):
		return problemf(kindJobState, "%v", err)
	case errors.Is(err, groups.ErrNonEmptyGroup):
		return problemf(kindHasMembers, "%v", err)
	case errors.Is(err, queues.ErrRefused), errors.Is(err, groups.ErrLimit),
		errors.Is(err, groups.ErrGroupMaxSizeReached):
		return problemf(kindRefused, "%v", err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return problemf(kindTimedOut, outcomeUnknown)
	case errors.As(err, &offline):
		return problemf(kindUnavailable, "partition %s is offline; see the server log for the cause",
			offline.Partition)
	case log.IsReadError(err):
		return problemf(kindUnavailable, "the server cannot read from its disk; /health names the file")
	case errors.Is(err, partition.ErrStorage), log.IsTransient(err):
		return problemf(kindUnavailable,
			"the server has run out of disk space or file descriptors; see /health")
	case errors.Is(err, partition.ErrClosed), errors.Is(err, timer.ErrClosed),
		errors.Is(err, index.ErrFailed):
		return problemf(kindUnavailable, "the topic is being deleted, or the server is shutting down")
	case errors.Is(err, partition.ErrNotEnoughReplicas), errors.Is(err, pending.ErrUnavailable),
		queues.IsTransient(err):
		return problemf(kindUnavailable, "%v", err)
	default:
		return problemf(kindInternal, "internal error; see the server log for the cause")
	}
}

// outcomeUnknown is the message for a request that timed out or was cancelled before it completed.
const outcomeUnknown = "the request may or may not take effect; it is safe to retry and will not " +
	"be applied twice"

// retryAfter is the Retry-After header of a 503 response, in seconds.
const retryAfter = "1"

func writeProblem(w http.ResponseWriter, p *Problem) {
	if p.Status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", retryAfter)
	}
	writeJSON(w, p.Status, "application/problem+json", p)
}
