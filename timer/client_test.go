package timer

import (
	"github.com/chronosdb/chronosdb/timer/staging"
	"github.com/chronosdb/chronosdb/timer/timertest"
)

// These are short aliases for the timertest helpers.
type (
	clientRecord = timertest.Record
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

func plan() staging.Plan { return staging.Plan{Now: testNow, InflateLimit: 1 << 20} }
