package log

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/inventory"
)

// newUnlistedNode returns a stopped node with shared files and without an inventory, as version 0.4.0 leaves it.
func newUnlistedNode(t *testing.T) *sharedNode {
	n := newSharedNode(t)
	n.write(20, 3000, 0, 1, 2)
	n.close()
	n.must(n.disk.Remove("/data/" + inventory.FileName))
	return n
}

func TestUnlistedFilesAwaitAMissingMap(t *testing.T) {
	n := newUnlistedNode(t)
	n.must(n.disk.Rename(firstMapOf(1), "/data/away"))
	n.leftClosed = 1
	for range 2 { // The second start finds an inventory, which does not know the map either.
		n.open()
		n.collect(true)
		n.must(n.c.o.Sharing.o.Inventory.Sync())
		n.close()
	}
	n.must(n.disk.Rename("/data/away", firstMapOf(1)))
	n.leftClosed = -1
	n.open()
	n.checkUnshares()
}

func TestUnlistedFilesAwaitTheOperator(t *testing.T) {
	n := newUnlistedNode(t)
	n.must(n.disk.RemoveAll(sharedLogDir(1)))
	n.leftClosed = 1
	n.open()
	for _, isOverdue := range []bool{false, true, true} {
		n.collect(true)
		if problem := n.c.o.Sharing.Problem(); len(n.files()) == 0 || (problem != nil) != isOverdue {
			t.Fatalf("overdue: %v; the files are %v, and the problem is %v", isOverdue, n.files(), problem)
		}
		n.clock.Advance(24 * time.Hour)
	}
	n.must(n.disk.WriteFileAtomic(sharedDir+"/complete", nil))
	n.collect(true)
	n.checkUnshares()
	n.must(n.c.o.Sharing.Problem())
}
