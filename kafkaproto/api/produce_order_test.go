package api_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

func sequenced(t *testing.T, sequence byte) []byte {
	t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{ProducerID: 7, BaseSequence: batch.Sequence(sequence)})
	if err := b.Append(batch.RecordFields{}); err != nil {
		t.Fatal(err)
	}
	raw, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// The batches of a word are in flight together. Each has its sequence and its fate: its sweep fails (!), it is
// refused unread (?), it is stored but must be sent again (-), or it is acknowledged (+).
func TestNoSuccessAcknowledgesAFailedSweep(t *testing.T) {
	for name, c := range map[string]struct {
		software   string
		hasCutoffs bool
		steps      string
	}{
		"successors are in flight":      {"librdkafka", false, "0+1!2-3- 1+2+3+ 4+"},
		"successors are in the network": {"librdkafka", false, "0! 1- 2- 0+ 1+"},
		"the retry fails too":           {"librdkafka", false, "0!1- 0!1- 0+1+"},
		"the retry is refused":          {"librdkafka", false, "0?1- 0+1+"},
		"another leader has swept":      {"librdkafka", false, "0? 5-6- 5+6+"},
		"no sweep is needed":            {"librdkafka", true, "0?1+"},
		"the client repeats each batch": {"apache-kafka-java", false, "0!1+ 0+"},
	} {
		b := newFixture(t)
		b.replicas.Auto, b.replicas.HasCutoffs = false, c.hasCutoffs
		id := b.topic("t", 1)
		part := b.replicas.Of("t", 0)
		b.do(&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: c.software, ClientSoftwareVersion: "1"})
		for word := range strings.FieldsSeq(c.steps) {
			var started []api.Response
			for i := 0; i < len(word); i += 2 {
				part.Refuse(map[byte]error{'?': partition.ErrNotEnoughReplicas}[word[i+1]])
				response, err := b.start(produce(13, id, sequenced(t, word[i]-'0')))
				if err != nil {
					t.Fatal(err)
				}
				if word[i+1] == '!' {
					part.Abandon(partition.ErrJobsNotCancelled)
				}
				part.Commit()
				started = append(started, response)
			}
			for i, response := range started {
				got := b.finish(produce(13, id, nil), response).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
				want := map[byte]int16{
					'!': kerr.RequestTimedOut.Code, '-': kerr.RequestTimedOut.Code, '?': kerr.NotEnoughReplicas.Code,
				}[word[2*i+1]]
				if got.ErrorCode != want {
					t.Errorf("%s: batch %d of %s gets code %d, want %d", name, i, word, got.ErrorCode, want)
				}
			}
		}
	}
}
