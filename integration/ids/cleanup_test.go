package ids

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// Under load, some job always holds the floor back. This file lets the queues catch up before the last redrive, and
// deletes the topic's records as retention would, until the leaders have forgotten the finished jobs and cleaning has
// deleted their rows. Only the pins then connect a dead job with its cancellation, whether that came before or comes
// now, and only its dead letter has its content.

const (
	// lateCancelsMax bounds the cancellations of dead jobs, each of which excuses any loss of its ID.
	lateCancelsMax = 12
	fillerBytes    = 8 << 10
)

func (r *run) cancelAfterCleanup(rng *rand.Rand) {
	r.must("finish the jobs", func() error { return r.checkFinished(rng) })
	r.must("read the topic", func() error { return r.readJobs(rng) })
	before := r.paths.DeletedRows.Load()
	for partition := range int32(partitions) {
		r.must("delete the records", func() error { return r.deleteRecords(rng, partition) })
	}
	// Cleaning may have deleted every row already. A prefix always gets one, which is the last to go.
	r.must("store a row", func() error {
		return r.call(rng, "/v1/schedules/cancel", object{"topic": topic, "id_prefix": "filler"}, nil)
	})
	r.must("have rows deleted", func() error {
		if err := r.fillStagingLogs(rng); err != nil || r.paths.DeletedRows.Load() > before {
			return err
		}
		return errors.New("cleaning has deleted no row since the last job")
	})
	ids := r.deadIDs()
	for _, id := range ids[:min(len(ids), lateCancelsMax)] {
		s := step{Op: &idoracle.Op{Kind: idoracle.Cancel, ID: id, Door: "after the cleanup"}}
		r.invoke("", s)
		r.must("cancel a dead job", func() error { return r.postSchedule(rng, 0, "", object{"cancel": id}) })
		r.acknowledge(s)
		time.Sleep(raceWaitMax / 2)
	}
	r.must("cancel the filler", func() error { return r.postSchedule(rng, 0, "", object{"cancel": "filler"}) })
}

// deleteRecords empties a partition. The history keeps the jobs that were read before.
func (r *run) deleteRecords(rng *rand.Rand, partition int32) error {
	node, err := r.leader(rng, partition)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrDeleteRecordsRequest()
	request.Topics = []kmsg.DeleteRecordsRequestTopic{{
		Topic: topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: partition, Offset: -1}},
	}}
	var response kmsg.DeleteRecordsResponse
	if err := r.ask(node, requestMax, request, &response); err != nil {
		return err
	}
	p := response.Topics[0].Partitions[0]
	r.logStarts[partition] = p.LowWatermark
	return kerr.ErrorForCode(p.ErrorCode)
}

// fillStagingLogs gives cleaning a reason to run. The records replace each other, and none is ever delivered.
func (r *run) fillStagingLogs(rng *rand.Rand) (err error) {
	for p := 0; p < partitions && err == nil; p++ {
		err = r.postSchedule(rng, p, strings.Repeat(".", fillerBytes), object{"id": "filler", "in": "1h"})
	}
	return err
}

func (r *run) postSchedule(rng *rand.Rand, partition int, value string, schedule object) error {
	record := object{"partition": partition, "value": value, "schedule": schedule}
	return r.call(rng, "/v1/topics/"+topic+"/records", record, nil)
}

// deadIDs returns the IDs of the jobs that were rejected and have not succeeded since, from the oldest on.
func (r *run) deadIDs() (ids []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, a := range r.history.Attempts {
		isLast := a.Verdict == idoracle.IsRejected && !slices.ContainsFunc(r.history.Attempts[i+1:],
			func(later idoracle.Attempt) bool { return later.Run == a.Run && later.Group == a.Group })
		put := slices.IndexFunc(r.ops, func(o *idoracle.Op) bool { return o.Value == a.Value })
		if isLast && put >= 0 && !r.ops[put].IsPlain && !slices.Contains(ids, r.ops[put].ID) {
			ids = append(ids, r.ops[put].ID)
		}
	}
	return ids
}
