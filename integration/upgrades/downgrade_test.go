package upgrades

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/operator"
)

// downgrade is a single node with records, pending records, a queue, offsets and settings.
type downgrade struct {
	operator.Cold
	current, released string
}

func newDowngrade(t *testing.T, commit string) downgrade {
	released, c := harness.BuildReleased(t, commit), harness.PrepareSingle(t)
	current, err := harness.Binary()
	d := downgrade{operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}, current, released}
	d.Must(err)
	d.Do("queue create jobs --partitions 1 --rate 3000/min --attempts 3 --backoff 1h")
	d.Do("topic create orders --partitions 2 --config retention.ms=-1 --config chronos.schedule.history.ms=5000")
	d.Do("schedule put --topic orders --id reminder --in 1000h20m --value v")
	d.Do("schedule put --topic orders --id report --every 1000h20m --value v")
	cl := d.Client()
	for i := range 20 {
		d.Must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Value: []byte("exit 65")},
			&kgo.Record{Topic: "orders", Key: fmt.Append(nil, i), Value: fmt.Append(nil, "order ", i)}).FirstErr())
	}
	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 3, -1)
	d.Must(d.Admin.CommitAllOffsets(t.Context(), "billing", offsets))
	d.Do("quota set --default-user --produce-rate 100MB")
	d.rejectJob(1)
	return d
}

// ask uses the released command, which both servers understand.
func (d downgrade) ask(words string) []string {
	d.Helper()
	ctx, cancel := context.WithTimeout(d.T.Context(), *operator.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, d.released, strings.Fields(words)...)
	cmd.Env = append(cmd.Environ(), "CHRONOS_BOOTSTRAP="+d.Server.Addr())
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.T.Fatalf("%s: %v: %s", cmd, err, out)
	}
	return slices.Sorted(strings.Lines(string(out)))
}

// rejectJob expects the nth job to be the next one, and to become the nth dead letter.
func (d downgrade) rejectJob(n int) {
	d.Helper()
	if out := fmt.Sprint(d.ask("share work jobs jobs -n 1 -- sh")); !strings.Contains(out, fmt.Sprint("offset ", n-1, ",")) {
		d.T.Errorf("job %d is not the next: %s", n, out)
	}
	d.ask(fmt.Sprint("consume dlq.jobs -n ", n))
}

// state returns everything that the node has acknowledged.
func (d downgrade) state() map[string]string {
	d.Helper()
	all, request := map[string]string{}, kmsg.NewPtrDescribeConfigsRequest()
	request.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: 32, ResourceName: "jobs"}} // a group
	for _, topic := range []string{"orders", "jobs", "dlq.jobs"} {
		all[topic] = fmt.Sprint(d.ask("consume " + topic + ` --until end -f %p,%o,%T,%k,%s,%h\n`))
		request.Resources = append(request.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic})
	}
	response, err := request.RequestWith(d.T.Context(), d.Client())
	d.Must(err)
	for _, r := range response.Resources {
		for _, c := range r.Configs {
			if c.Value != nil && c.Source != kmsg.ConfigSourceDefaultConfig {
				all[r.ResourceName+" "+c.Name] = *c.Value
			}
		}
	}
	for _, words := range []string{"schedule list --topic orders", "group describe billing", "quota list"} {
		all[words] = fmt.Sprint(d.ask(words))
	}
	return all
}

func (d downgrade) startAs(binary string) {
	d.Server.UseBinary(binary)
	d.Server.Up()
}

// wantKept starts the released version after stop, and then this one again.
func (d downgrade) wantKept(stop func()) {
	want := d.state()
	if want["jobs chronos.share.rate.limit"] != "3000/min" || want["orders retention.ms"] != "-1" {
		d.T.Fatalf("the state lacks settings: %q", want)
	}
	stop()
	for i, binary := range []string{d.released, d.current} {
		d.startAs(binary)
		if !maps.Equal(d.state(), want) {
			d.T.Fatalf("%s has\n%q, want\n%q", binary, d.state(), want)
		}
		d.rejectJob(2 + i)
		want = d.state()
		d.Server.Stop()
	}
}

func (d downgrade) wantRefused(reason string) {
	d.Helper()
	d.Server.UseBinary(d.released)
	if err := d.Server.TryUp(); err == nil || !strings.Contains(err.Error(), reason) {
		d.T.Fatalf("the released version does not refuse the directory with %q: %v", reason, err)
	}
}

func TestDowngradeTo040KeepsEverything(t *testing.T) {
	t.Parallel()
	d := newDowngrade(t, commit040)
	d.wantKept(d.Server.Stop)
}

func TestDowngradeTo030KeepsEverythingOrIsRefused(t *testing.T) {
	t.Parallel()
	d := newDowngrade(t, commit030)
	unshare := "log unshare --data-dir " + d.Server.DataDir()
	d.Server.Kill()
	d.wantRefused("chronos.share.record.limit.enable")
	d.Chronos(0, unshare, "--default chronos.share.record.limit.enable", "orders --default chronos.schedule.history.ms")
	d.wantRefused("feature level 4")

	// Version 0.4.0 leaves the commands with the deleted configs in the log.
	d.startAs(harness.BuildReleased(t, commit040))
	d.Do("topic alter orders --config chronos.schedule.history.ms=6000 --config max.message.bytes=70000")
	d.Do("share config jobs --default chronos.share.record.limit.enable")
	d.Do("topic alter orders --default chronos.schedule.history.ms")
	d.wantKept(func() {
		d.Server.Stop()
		if out := d.Chronos(0, unshare); strings.Contains(out, "refuse") {
			t.Error(out)
		}
	})

	d.Server.Up()
	d.Do("schedule pause --topic orders --id report")
	d.Do("schedule put --topic jobs --id late --every 1000h20m --max-lateness 1m --value v")
	d.Server.Stop()
	d.Chronos(0, unshare, "topic orders has had recurring records", "topic jobs has had recurring records")
	d.wantRefused("feature level 4")
}
