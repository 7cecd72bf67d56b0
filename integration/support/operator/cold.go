package operator

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Cold runs commands on the tiered topic "cold", which has three partitions.
type Cold struct {
	*Busy
	Server *harness.Server // receives the commands
}

// NewCold starts the servers, and creates the topic with records that are only remote.
func NewCold(t *testing.T, c *harness.Cluster) Cold {
	o := Cold{Busy: NewBusy(t, c), Server: c.Broker(1)}
	file := filepath.Join(t.TempDir(), "topics.yaml")
	o.Must(os.WriteFile(file, []byte(`topics:
  - name: cold
    partitions: 3
    config: {remote.storage.enable: yes, retention.ms: forever, local.retention.ms: forever}
`), 0o600))
	o.Do("apply -f " + file)
	o.Do("topic alter cold --config local.retention.ms=1")
	o.Fill()
	o.AwaitUploads()
	return o
}

// Do runs a command that must succeed and print the given parts.
func (o Cold) Do(words string, parts ...string) string {
	o.Helper()
	return o.Chronos(0, words+" --bootstrap "+o.Server.Addr(), parts...)
}

// Fill adds 15 KiB to each partition.
func (o Cold) Fill() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.Addrs()...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	o.Must(err)
	defer cl.Close()
	for i := range int32(3) {
		r := &kgo.Record{Topic: "cold", Partition: i, Value: BusyValue(1)}
		o.Must(cl.ProduceSync(o.T.Context(), r).FirstErr())
	}
}

// Get returns the body of a route that must succeed.
func (o Cold) Get(s *harness.Server, path string) []byte {
	o.Helper()
	response, err := http.Get("http://" + s.HTTPAddr() + path)
	o.Must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		o.T.Fatalf("%s: %s, %v: %s", path, response.Status, err, body)
	}
	return body
}

// Detail returns the topic's description from the HTTP API.
func (o Cold) Detail() (d admin.TopicDetail) {
	o.Must(json.Unmarshal(o.Get(o.Server, "/v1/topics/cold"), &d))
	return d
}

// AwaitUploads waits until all records are only remote.
func (o Cold) AwaitUploads() {
	o.Await(func() error {
		for _, p := range o.Detail().Partitions {
			if p.Tiers == nil || p.Tiers.LocalStart != *p.End || p.Tiers.LagBytes != 0 {
				return fmt.Errorf("partition %d has %+v", p.Partition, p.Tiers)
			}
		}
		return nil
	})
}

// AwaitCondition waits until a server reports a health condition, or no longer does.
func (o Cold) AwaitCondition(s *harness.Server, name string, want bool) {
	o.Await(func() error {
		if text := string(o.Get(s, "/health")); strings.Contains(text, name) != want {
			return fmt.Errorf("waiting for %s to be %v: %s", name, want, text)
		}
		return nil
	})
}
