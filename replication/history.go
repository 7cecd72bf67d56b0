package replication

import (
	"context"

	"github.com/chronosdb/chronosdb/replication/pending"
)

// HistoryOf returns what happened to a schedule ID, in each topic of the query.
func (m *Manager) HistoryOf(
	ctx context.Context, q pending.HistoryQuery,
) ([]pending.History, error) {
	if m.leaders != nil {
		return m.leaders.HistoryOf(ctx, q)
	}
	return pending.HistoryOf(ctx, m, q)
}
