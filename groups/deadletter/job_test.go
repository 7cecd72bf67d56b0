package deadletter

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func jobIn(t *testing.T, o batch.BuilderOptions, f batch.RecordFields) Job {
	t.Helper()
	builder := batch.NewBuilder(o)
	if err := builder.Append(f); err != nil {
		t.Fatal(err)
	}
	b, _ := builder.Build(nil)
	r, _, _ := batch.ParseRecord(b.Records())
	return JobOf(b, r)
}

func TestAJobKeepsItsOptionsAndGainsNone(t *testing.T) {
	plain := batch.BuilderOptions{}.NoProducer()
	delivery := batch.BuilderOptions{Attributes: batch.AttrDelivery}.WithJobOptions()
	headers := []batch.Header{
		{Key: batch.HeaderJobName, Value: []byte("a")},
		{Key: batch.HeaderJobDeadline, Value: []byte("7")},
		{Key: batch.HeaderJobOverlap, Value: []byte("wait")},
	}
	// A producer may also copy the mark of a redriven job.
	marked := append(slices.Clone(headers), batch.Header{Key: HeaderPlain, Value: []byte("true")})
	for _, test := range []struct {
		batch   batch.BuilderOptions
		headers []batch.Header
		want    string
	}{
		{delivery, headers, "a 7 wait"},
		{delivery, marked, "a 7 wait"},
		{plain, headers, " 0 allow"},
		{plain, marked, " 0 allow"},
	} {
		j := jobIn(t, test.batch, batch.RecordFields{Headers: test.headers})
		check := func(when string) {
			o := j.Options
			if got := fmt.Sprintf("%s %d %v", o.Name, o.Deadline, o.Overlap); got != test.want {
				t.Errorf("%s, the job has %q, want %q", when, got, test.want)
			}
			if got := batch.ReadJobOptions(j.Record).Name; string(got) != "a" {
				t.Errorf("%s, the record has lost a header", when)
			}
		}
		check("at first")
		for _, redrive := range []batch.BuilderOptions{plain.ForOneShareGroup(), plain.WithJobOptions()} {
			letter, _ := stored(t, (&Letter{Topic: "t"}).Fields(&j, ID(1), 0))
			j = JobInLetter(letter)
			check("when it is dead")
			j = jobIn(t, redrive, Copy(&j, ID(2), 0))
			check("after a redrive")
		}
	}
}

func TestOriginsFollowRestoresInARow(t *testing.T) {
	var metadata string
	var want []Origin
	for i := range originsMax + 2 {
		o := Origin{fmt.Sprint("mails-", i), TopicID([16]byte{byte(i), 0xff}), batch.UnixMs(i)}
		metadata, want = AddOrigin(metadata, o), append([]Origin{o}, want...)
	}
	if got := ReadOrigins(metadata + ",bad"); !slices.Equal(got, want[:originsMax]) {
		t.Errorf("got %v from %q", got, metadata)
	}
	if p, err := ReadProgress(0, metadata); err != nil || !p.Done.IsEmpty() {
		t.Errorf("as the progress of redrives, the origins are %v: %v", p, err)
	}
}

func TestOnlyARedrivenJobHasABaseline(t *testing.T) {
	plain, want := batch.BuilderOptions{}.NoProducer(), entry.Position{Epoch: 1, Offset: 7}
	f := batch.RecordFields{Headers: []batch.Header{{Key: HeaderBaseline, Value: want.AppendText(nil)}}}
	delivery := batch.BuilderOptions{Attributes: batch.AttrDelivery}.WithJobOptions()
	for _, o := range []batch.BuilderOptions{plain, delivery} {
		if got := jobIn(t, o, f).Baseline; got != (entry.Position{}) {
			t.Errorf("a producer has set the baseline %v", got)
		}
	}
	j := jobIn(t, plain.WithJobOptions(), f)
	record, _ := stored(t, (&Letter{Topic: "t"}).Fields(&j, ID(1), 0))
	if l, _ := Read(record); j.Baseline != want || l.Baseline != want {
		t.Errorf("the job has the baseline %v, and its dead letter %v, want %v", j.Baseline, l.Baseline, want)
	}
}
