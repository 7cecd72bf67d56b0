package kafkaproto

import (
	"time"

	"github.com/chronosdb/chronosdb/log"
)

// fetchKey is the API key of Fetch. Only Fetch and Produce have per-stage latencies.
const fetchKey = 1

// ProduceStage identifies one component of a Produce request's latency.
type ProduceStage int

// The stages of a Produce request, in order.
const (
	// ProduceQueue is the wait for earlier requests on the connection to create or delete topics.
	ProduceQueue ProduceStage = iota
	// ProduceAppend covers decoding, validating and appending the batches.
	ProduceAppend
	// ProduceCommit is the wait for durability and for the earlier responses on the connection.
	ProduceCommit
	// ProduceSend is the time until the encoded response is written to the socket.
	ProduceSend
	produceStages
)

// String returns the stage's name.
// The text is part of the metric labels and must not be reworded.
func (s ProduceStage) String() string {
	return [...]string{"queue", "append", "commit", "send"}[s]
}

// FetchStage identifies one component of a Fetch request's latency.
type FetchStage int

// The stages of a Fetch request. Waiting and reading may alternate.
const (
	// FetchQueue is the wait for the earlier responses on the connection.
	FetchQueue FetchStage = iota
	// FetchWait is the time spent parked, waiting for records.
	FetchWait
	// FetchRead is the time spent reading records into the response.
	FetchRead
	// FetchSend is the time until the encoded response is written to the socket.
	FetchSend
	fetchStages
)

// String returns the stage's name.
// The text is part of the metric labels and must not be reworded.
func (s FetchStage) String() string {
	return [...]string{"queue", "wait", "read", "send"}[s]
}

// stages holds the latency histograms.
type stages struct {
	produce [produceStages]log.Latency
	fetch   [fetchStages]log.Latency
	all     []log.Latency // total latency by API key
}

// requestTimes holds the timestamps that the reader records for a request.
type requestTimes struct {
	read     time.Time // the frame was complete
	began    time.Time // the first stage started
	appended time.Time // the first stage ended
}

// observeStarted records the stages of a Produce request up to its append.
func (s *stages) observeStarted(key int16, t requestTimes) {
	if key == produceKey {
		s.produce[ProduceQueue].Observe(t.began.Sub(t.read))
		s.produce[ProduceAppend].Observe(t.appended.Sub(t.began))
	}
}

// responseTimes holds the times at which the writer started and finished building a response.
type responseTimes struct {
	began   time.Time
	encoded time.Time
	parked  time.Duration // the part of that interval spent parked
}

// observeEncoded records the stages that are complete once the response is encoded.
func (s *stages) observeEncoded(key int16, t requestTimes, at responseTimes) {
	switch key {
	case produceKey:
		s.produce[ProduceCommit].Observe(at.encoded.Sub(t.appended))
	case fetchKey:
		s.fetch[FetchQueue].Observe(at.began.Sub(t.read))
		s.fetch[FetchWait].Observe(at.parked)
		s.fetch[FetchRead].Observe(at.encoded.Sub(at.began) - at.parked)
	}
}

// unsentResponse describes a response that is encoded but not yet written.
type unsentResponse struct {
	key  int16
	read time.Time // when the request was read
	at   time.Time // when the response was encoded
}

// observeSent records the send stage and the total latency of written responses.
func (s *stages) observeSent(responses []unsentResponse, now time.Time) {
	for _, a := range responses {
		switch a.key {
		case produceKey:
			s.produce[ProduceSend].Observe(now.Sub(a.at))
		case fetchKey:
			s.fetch[FetchSend].Observe(now.Sub(a.at))
		}
		s.all[a.key].Observe(now.Sub(a.read))
	}
}
