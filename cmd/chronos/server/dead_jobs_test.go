package server

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

func TestAFullDiskNamesItsDeadJobs(t *testing.T) {
	c := config.Default()
	c.DataDir, c.JournalBytes = t.TempDir(), 16<<20
	s := newServer(Options{Config: c, Clock: clock.Real()})
	s.clock = clock.Real()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { must(s.close()) })
	must(s.openAccess(), s.openStorage(t.Context()))
	s.openShares()
	for name, size := range map[string]int{"dlq.mails": 9000, "dlq.bare": 5000, "dlq.small": 1, "plain": 20_000} {
		spec := replication.TopicSpec{Name: name, Partitions: 1, ReplicationFactor: -1}
		if name != "plain" {
			spec.Configs = map[string]string{metadata.ConfigDeadLetterQueue: "true"}
		}
		topic, err := s.replicas.CreateTopic(spec, false)
		must(err)
		p, err := s.replicas.Partition(topic.ID, 0)
		builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		must(err, builder.Append(batch.RecordFields{Value: make([]byte, size)}))
		b, err := builder.Build(nil)
		must(err)
		ack, err := p.Append(t.Context(), b, partition.AppendOptions{})
		must(err)
		<-ack.Done()
	}
	must(s.replicas.ChangeGroupConfigs("mailers", func(map[string]string) (map[string]*string, error) {
		return map[string]*string{metadata.ConfigDeadLetterTopic: new("dlq.mails")}, nil
	}, false))
	largest := deadJobsText(s.shares.LargestLetterTopics(1000))
	r := condition.Space{Free: 1 << 20, Total: 1 << 30, DeadJobs: largest}.Reading()
	want := regexp.MustCompile(
		`dead jobs take [^,]+ in dlq.mails \(group "mailers"\), [^,]+ in dlq.bare \(group "bare"\)$`)
	if !want.MatchString(r.Summary) || !strings.Contains(r.Remedy, "redrive or drop") {
		t.Errorf("got %+v", r)
	}
}
