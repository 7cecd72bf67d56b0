package index

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// lookBytes is how much is written between two looks at what waits to be merged: a look takes
// the database's lock.
const lookBytes = memTableBytes / 4

// backlog knows whether the index has too many new files that wait to be merged. With hundreds
// of millions of entries one merge takes ten seconds, and the database would let every write wait
// for it that comes after layersMax of them, deliveries' among them. Whoever can do so writes
// less before that.
type backlog struct {
	written atomic.Int64 // bytes since the last look
	large   atomic.Bool  // as of the last look
}

// wrote counts a change.
func (l *backlog) wrote(bytes int) { l.written.Add(int64(bytes)) }

// wantsLook says whether it may have changed: enough was written since the last look, or it was
// large then.
func (l *backlog) wantsLook() bool {
	return l.large.Load() || l.written.Load() >= lookBytes
}

// look asks the database.
func (l *backlog) look(db *pebble.DB) {
	l.written.Store(0)
	l.large.Store(db.Metrics().Levels[0].Sublevels >= layersBusy)
}
