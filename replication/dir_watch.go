package replication

import (
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// dirCheckInterval is how soon a node without commits notices the loss of its data directory.
const dirCheckInterval = time.Second

// watchDir makes the check of each commit for an idle node, which would otherwise look healthy.
func (k *diskKeeper) watchDir() {
	for task.Sleep(clock.Real(), dirCheckInterval, k.tasks.Done()) {
		k.m.checkDir()
	}
}

// checkDir fails the node if its data directory was removed or replaced.
func (m *Manager) checkDir() {
	if err := m.dir.Check(); err != nil {
		m.fail(err)
	}
}
