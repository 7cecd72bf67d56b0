package upgrades

import (
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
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
	c := harness.PrepareCluster(t, make([]string, 3))
	d := startReleased(t, commit050, c)
	for _, s := range c.Brokers {
		s.Stop()
		d.on(s).startAs(d.current)
		c.AwaitInSync()
		d.Do("cluster wait")
		d.Chronos(1, setConfigOfLevel6+" --bootstrap "+d.Server.Addr(), configOfLevel6)
	}
	d.awaitNote(configOfLevel6, true)
	d.Do("cluster upgrade", "from 5 to 6")
	d.awaitNote(configOfLevel6, false)
	d.doReleased("backup create " + t.TempDir())
	d.Do(setConfigOfLevel6)
}
