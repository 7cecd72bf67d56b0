package replication

import (
	"context"

	"github.com/chronosdb/chronosdb/timer"
)

// ListPending returns one page of what is pending: see pending.List.
func (m *Manager) ListPending(
	ctx context.Context, f PendingFilter,
) (records []PendingRecord, next string, err error) {
	return listPending(ctx, m, f)
}

// GetPending returns one record with its payload: see pending.Get.
func (m *Manager) GetPending(topic string, index int32, p timer.Position) (PendingRecord, error) {
	return getPending(m, topic, index, p)
}

// CountPending counts what is pending by partition: see pending.CountByPartition.
func (m *Manager) CountPending(ctx context.Context, topic string) ([]PendingCount, error) {
	return countPending(ctx, m, topic)
}

// PendingHistogram counts what is pending by how soon it is due: see pending.CountByDue.
func (m *Manager) PendingHistogram(
	ctx context.Context, topic string, now timer.UnixMs,
) (Histogram, error) {
	return pendingHistogram(ctx, m, topic, now, histogramScanMax)
}

// Steer gives an order about one pending record: see pending.Steer.
func (m *Manager) Steer(
	ctx context.Context, topic string, index int32, verb SteerVerb, p timer.Position,
	due timer.UnixMs,
) (SteerResult, error) {
	return steer(ctx, m, topic, index, verb, p, due)
}
