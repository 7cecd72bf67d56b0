package staging

import "github.com/chronosdb/chronosdb/timer/timertest"

// The producer and the consumer of these tests, by short names.
type (
	clientRecord = timertest.Record
	readRecord   = timertest.ReadRecord
)

var (
	header        = timertest.Header
	tsHeader      = timertest.TsHeader
	clientBatch   = timertest.Batch
	transactional = timertest.Transactional
	readAll       = timertest.ReadAll
	allCodecs     = timertest.Codecs
)

const testNow = timertest.Now
