package workload

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/history"
)

const (
	sharers = "sharers" // the share group
	accepts = "accepts" // a kind of operation whose progress is tracked
	// The member releases one in releaseEvery records at its first delivery.
	releaseEvery = 7
	lockDuration = 3 * time.Second // as in ShareFlags
)

// ShareFlags are the server flags that StartSharers needs. The delivery limit is high, so that
// broker kills alone never exhaust it.
var ShareFlags = []string{
	"--group-share-min-record-lock-duration", "3s", "--group-share-record-lock-duration", "3s",
	"--group-share-min-heartbeat-interval", "200ms", "--group-share-heartbeat-interval", "200ms",
	"--group-share-delivery-count-limit", "10",
}

// job is what the member of the share group knows about one record.
type job struct {
	key         history.Key
	isAccepted  bool // at its last delivery
	isConfirmed bool // a broker has confirmed that
	confirmedAt time.Time
}

// shareHistory records the deliveries to the share group (oracle Q).
type shareHistory struct {
	sync.Mutex
	jobs map[recordKey]job
	// isAcked has the partitions with a response to the acknowledgements of the current poll, and
	// tells whether all those responses were successes.
	isAcked map[int32]bool
}

// StartSharers adds a share group that consumes Events from the start. Call it before StartLoad.
func (w *World) StartSharers() {
	config := kmsg.IncrementalAlterConfigsRequestResourceConfig{
		Name: "share.auto.offset.reset", Value: new("earliest"),
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: sharers,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config},
	}}
	w.Must(w.RetryAdmin(nil, func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, w.Client())
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}))
	w.joinSharers(map[recordKey]job{})
}

// joinSharers starts a member of the share group, which already knows the given jobs.
func (w *World) joinSharers(jobs map[recordKey]job) {
	h := &shareHistory{jobs: jobs, isAcked: map[int32]bool{}}
	cl := w.Client(kgo.ShareGroup(sharers), kgo.ConsumeTopics(Events), kgo.WithContext(w.Ctx),
		kgo.ShareAckCallback(h.onAcks))
	w.shares = h
	w.others.Repeat(sendEvery, func(int) {
		started, records := time.Now(), cl.PollFetches(w.Ctx).Records()
		for _, r := range records {
			if err := h.deliver(r); err != nil {
				w.Tracker.Violation("%v", err)
			}
		}
		if cl.FlushAcks(w.Ctx) == nil && h.confirm(records) {
			w.Tracker.Succeed(accepts, started)
		}
	})
}

// deliver acknowledges a record, and checks it against its earlier deliveries.
func (h *shareHistory) deliver(r *kgo.Record) error {
	read, at := readOf(r), recordKey{r.Partition, r.Offset}
	read.ArrivedMs = time.Now().UnixMilli()
	now := job{key: read.Key, isAccepted: r.Offset%releaseEvery != 0 || r.DeliveryCount() > 1}
	if now.isAccepted {
		r.Ack(kgo.AckAccept)
	} else {
		r.Ack(kgo.AckRelease)
	}
	h.Lock()
	defer h.Unlock()
	before, isKnown := h.jobs[at]
	h.jobs[at] = now
	switch fetchedAt := r.AcquisitionDeadline().Add(-lockDuration); {
	case before.isConfirmed && before.key == read.Key && fetchedAt.Before(before.confirmedAt):
		// The lock had expired, and the client's prefetch had the record again before the acceptance.
		h.jobs[at] = before
	case before.isConfirmed:
		return violated("Q", "%+v has delivery %d after its acceptance was confirmed", read,
			r.DeliveryCount())
	case isKnown && before.key != read.Key:
		return violated("O", "the share group got %+v, and earlier %+v", read, before.key)
	}
	return OracleError("S", history.Early([]history.Read{read}))
}

func (h *shareHistory) onAcks(_ *kgo.Client, results kgo.ShareAckResults) {
	h.Lock()
	defer h.Unlock()
	for _, r := range results {
		wasAcked, isKnown := h.isAcked[r.Partition]
		h.isAcked[r.Partition] = r.Err == nil && (wasAcked || !isKnown)
	}
}

// confirm records the outcome of the acknowledgements of one poll. It reports whether any
// acceptance was confirmed.
func (h *shareHistory) confirm(records []*kgo.Record) (isAny bool) {
	h.Lock()
	defer h.Unlock()
	for _, r := range records {
		at := recordKey{r.Partition, r.Offset}
		if j := h.jobs[at]; j.isAccepted && h.isAcked[r.Partition] {
			if !j.isConfirmed {
				j.isConfirmed, j.confirmedAt = true, time.Now()
			}
			isAny = true
			h.jobs[at] = j
		}
	}
	clear(h.isAcked)
	return isAny
}

// checkAllAccepted returns an error unless the member has accepted exactly the given records.
// Only a cancelled or replaced one may be missing.
func (h *shareHistory) checkAllAccepted(
	reads []history.Read, mayBeDropped func(history.Key) bool,
) error {
	h.Lock()
	defer h.Unlock()
	for _, r := range reads {
		j, isKnown := h.jobs[recordKey{r.Partition, r.Offset}]
		if isKnown && j.key != r.Key || !j.isAccepted && !mayBeDropped(r.Key) {
			return violated("Q", "the share group has not accepted %+v; it knows %+v", r, j)
		}
	}
	if len(h.jobs) > len(reads) {
		return violated("L", "the share group got %d records, and %d are left", len(h.jobs), len(reads))
	}
	return nil
}
