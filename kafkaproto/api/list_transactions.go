package api

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ListTransactions (key 66) lists the transactional IDs that this node coordinates.
//
// Version notes:
//   - v1: filter by minimum transaction duration
//   - v2: filter by an RE2 pattern that must match the whole ID; an invalid pattern gets
//     INVALID_REGULAR_EXPRESSION
func (s *Service) listTransactions(c *call, r *kmsg.ListTransactionsRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrListTransactionsResponse()
		out.Version = c.Version
		f := txn.ListFilter{
			States: r.StateFilters, ProducerIDs: r.ProducerIDFilters,
			RunningFor: time.Duration(r.DurationFilterMillis) * time.Millisecond,
		}
		if pattern := orEmpty(r.TransactionalIDPattern); pattern != "" {
			var err error
			f.ID, err = consumer.CompileRegex(pattern)
			if err != nil {
				out.ErrorCode = c.codeOf(fmt.Errorf("%w: %w", errInvalidPattern, err), aboutAll)
				return out, nil
			}
		}
		if err := s.checkShards(true); err != nil {
			out.ErrorCode = c.codeOf(err, aboutAll)
			return out, nil
		}
		all, unknown, err := s.o.Transactions.List(f)
		out.ErrorCode, out.UnknownStateFilters = c.codeOf(err, aboutAll), unknown
		for _, l := range all {
			if !c.may(acl.Describe, acl.OfTransactionalID(l.TransactionalID)) {
				continue
			}
			t := kmsg.NewListTransactionsResponseTransactionState()
			t.TransactionalID, t.ProducerID = l.TransactionalID, int64(l.Producer.ID)
			t.TransactionState = l.State.String()
			out.TransactionStates = append(out.TransactionStates, t)
		}
		return out, nil
	}), nil
}
