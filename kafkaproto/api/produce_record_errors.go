package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/validator"
)

// recordErrorsMax limits the per-record errors in one response, because a small request can hold
// millions of invalid records. Clients assume that an unlisted record failed because of other
// records in its batch.
const recordErrorsMax = 1000

// addRecordErrors lists the records that caused a batch to be rejected.
func (p *produceReply) addRecordErrors(out *kmsg.ProduceResponseTopicPartition, err error) {
	for _, record := range validator.BlamedRecords(err) {
		if p.recordErrors == recordErrorsMax {
			return
		}
		p.recordErrors++
		e := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		e.RelativeOffset, e.ErrorMessage = int32(record.Index), new(record.Err.Error())
		out.ErrorRecords = append(out.ErrorRecords, e)
	}
}
