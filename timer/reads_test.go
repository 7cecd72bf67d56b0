package timer

import (
	"testing"
)

func TestNewIDsCauseNoReadsAfterARestart(t *testing.T) {
	const ids = 5000
	w := newFixture(t, Options{})
	w.stageNamed(ids)
	w.idle()
	w.restart()
	w.idle()
	before := w.index.Reads()
	w.stageNamed(ids)
	if w.idle(); w.index.Reads()-before > ids/50 {
		t.Errorf("%d new IDs have caused %d reads", ids, w.index.Reads()-before)
	}
}
