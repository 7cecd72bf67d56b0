package staging

import "github.com/chronosdb/chronosdb/timer/timertest"

// These are short aliases for the timertest helpers.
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
