package drivers

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Library creates the clients of one client library. It is safe for concurrent use.
type Library interface {
	Name() string
	// IsIdempotent reports whether a producer with default settings is idempotent.
	IsIdempotent() bool
	Producer(s Settings, mode Mode) (Producer, error)
	// Consumer passes committed records to read until stop is called. It begins at the end of one
	// partition, or with AllPartitions at the start of the topic, as the only member of a group.
	Consumer(s Settings, topic string, partition int32, read func(Record)) (stop func(), err error)
}

// AllPartitions stands for the whole topic.
const AllPartitions = -1

// Listener is a way to reach the brokers.
type Listener struct {
	Addrs  []string
	CAFile string // empty without TLS
}

// Settings are what every client needs.
type Settings struct {
	Listener
	ID string // the client ID, and also the group ID or the transactional ID
	// DeliveryTimeout is when a producer gives up on a record. Zero keeps the library's default.
	DeliveryTimeout time.Duration
}

// Mode says how a producer differs from its library's defaults.
type Mode string

// The modes of a producer.
const (
	Default       Mode = "default"
	Idempotent    Mode = "idempotent"
	Transactional Mode = "transactional"
)

// Step is a call of the API for transactions.
type Step string

// The steps of a transactional producer.
const (
	Init   Step = "init"
	Begin  Step = "begin"
	Commit Step = "commit"
	Abort  Step = "abort"
)

// Report receives a delivery report. The offset is negative if the report has none.
type Report func(offset int64, err error)

// Producer is one producer of a library.
type Producer interface {
	// Send does not wait for the report.
	Send(r *kgo.Record, report Report)
	// Transact does not wait for the report either.
	Transact(step Step, report Report)
	// Close abandons the outstanding records.
	Close()
}

// Record is a record as a consumer has received it.
type Record struct {
	Partition int32
	Offset    int64
	Value     string
}
