package upgrades

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/operator"
)

const (
	configOfLevel6    = "consumer.assignment.interval.ms"
	setConfigOfLevel6 = "share config billing --config " + configOfLevel6 + "=0"
)

func TestVersion050RefusesTheConfigUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	d := newDowngrade(t, commit050)
	d.Do(setConfigOfLevel6)
	d.Server.Kill()
	d.wantRefused(configOfLevel6)
	d.startAs(d.current)
	d.Do("share config billing --default " + configOfLevel6)
	d.Do("topic alter orders --config cleanup.policy=delete,delete") // Version 0.5.0 refuses this spelling.
	d.Do("topic create twice --config cleanup.policy=delete,delete")
	d.wantKept(d.Server.Kill)
}

func TestAClusterOf050GetsLevel6OnlyByItsUpgrade(t *testing.T) {
	t.Parallel()
	released, c := harness.BuildReleased(t, commit050), harness.PrepareCluster(t, make([]string, 3))
	for _, s := range c.Brokers {
		s.UseBinary(released)
	}
	current, err := harness.Binary()
	d := downgrade{operator.Cold{Busy: operator.NewBusy(t, c), Server: c.Broker(1)}, current, released}
	d.Must(err)
	for _, s := range c.Brokers {
		s.Stop()
		d.on(s).startAs(current)
		c.AwaitInSync()
		d.Do("cluster wait")
		d.Chronos(1, setConfigOfLevel6+" --bootstrap "+d.Server.Addr(), configOfLevel6)
	}
	d.Do("cluster upgrade", "from 5 to 6")
	d.doReleased("backup create " + t.TempDir())
	d.Do(setConfigOfLevel6)
}
