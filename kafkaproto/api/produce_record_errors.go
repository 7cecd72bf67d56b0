package api

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// recordErrorsMax limits the per-record errors in one response, because a small request can hold
// millions of invalid records. Clients assume that an unlisted record failed because of other
// records in its batch.
const recordErrorsMax = 1000

// addRecordErrors lists the records that caused a batch to be rejected.
func (p *produceReply) addRecordErrors(out *kmsg.ProduceResponseTopicPartition, err error) {
	add := func(index int, message string) {
		if p.recordErrors == recordErrorsMax {
			return
		}
		p.recordErrors++
		e := kmsg.NewProduceResponseTopicPartitionErrorRecord()
		e.RelativeOffset = int32(index)
		e.ErrorMessage = &message
		out.ErrorRecords = append(out.ErrorRecords, e)
	}
	var record *batch.RecordError
	if errors.As(err, &record) && out.ErrorCode == kerr.InvalidRecord.Code {
		add(record.Index, record.Err.Error())
	}
	var keyless *validator.KeylessError
	if errors.As(err, &keyless) {
		for _, index := range keyless.Records {
			add(index, keyless.RecordMessage())
		}
	}
}
