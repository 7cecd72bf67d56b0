package crash

import (
	"errors"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	journalDir       = "/data/journal"
	journalFileBytes = 16 << 10
	journalFilesMax  = 3
	dirtyBytes       = 64 << 10 // buffered bytes that trigger a write-back
	directBytes      = 900      // bytes of one log in a commit that bypass the journal
)

// writePath is how appended data reaches the disk.
type writePath int

const (
	plain     writePath = iota // through the page cache
	buffered                   // held in memory until a flush
	journaled                  // buffered, and committed to the journal
)

func (w writePath) String() string { return [...]string{"plain", "buffered", "journaled"}[w] }

// nodeOptions are what all nodes of a history have in common.
type nodeOptions struct {
	writePath writePath
	mode      log.Mode
	// replays makes startup replay the journal into all logs and release the journal before it opens
	// any log, as package replication does. Otherwise each log replays its entries when it is opened.
	replays bool
	salt    func() uint64
	sharing *log.SharingTuning // nil without shared files
}

// node is one simulated process: its logs and their shared journal, buffers and committer.
type node struct {
	journal      *journal.Journal // nil, unless journaled
	buffers      *log.Buffers     // nil if plain
	sharing      *log.Sharing     // nil without shared files
	logs         [logCount]*log.Log
	participants [logCount]*log.CommitParticipant
	committer    *log.Committer
}

// openNode opens or recovers the logs on fs. If flushed is not nil, the committer reports each
// flush to it.
func openNode(fs vfs.FS, o nodeOptions, flushed func(i int, end log.Offset)) (*node, error) {
	n := &node{}
	if err := n.open(fs, o); err != nil {
		n.abandon()
		return nil, err
	}
	n.committer = log.NewCommitter(log.CommitterOptions{
		Mode: o.mode, Manual: true, Journal: n.journal, Buffers: n.buffers, DirectBytes: directBytes,
		Sharing: n.sharing,
	})
	for i, l := range n.logs {
		n.participants[i] = n.committer.Join(l, func(end log.Offset) {
			if flushed != nil {
				flushed(i, end)
			}
		})
	}
	return n, nil
}

func (n *node) open(fs vfs.FS, o nodeOptions) (err error) {
	if o.writePath == journaled {
		// The journal leaves it to its caller to make the data directory's entry durable.
		if err := firstOf(fs.MkdirAll("/data", 0o750), fs.SyncDir("/")); err != nil {
			return err
		}
		n.journal, err = journal.Open(journal.Options{
			FS: fs, Dir: journalDir, FileBytes: journalFileBytes, FilesMax: journalFilesMax, Manual: true,
			Salt: o.salt,
		})
		if err != nil {
			return err
		}
	}
	if o.writePath != plain {
		n.buffers, err = log.NewBuffers(log.BuffersOptions{DirtyBytesMax: dirtyBytes, RecentBytesMax: 8 << 10})
		if err != nil {
			return err
		}
	}
	if n.journal != nil && o.replays {
		for _, name := range n.journal.Logs() {
			if err := log.Replay("/data/"+name, log.Options{FS: fs, Journal: n.journal, Name: name}); err != nil {
				return err
			}
		}
		if err := n.journal.Recovered(); err != nil {
			return err
		}
	}
	if o.sharing != nil {
		n.sharing, err = log.OpenSharing(log.SharingOptions{
			FS: fs, DataDir: "/data", LogsDir: "/data/topics/t", Manual: true, Tuning: *o.sharing,
		})
		if err != nil {
			return err
		}
	}
	for i := range n.logs {
		n.logs[i], err = log.Open(logDir(i), log.Options{
			FS: fs, SegmentBytes: segmentBytes, IndexIntervalBytes: indexBytes, Buffers: n.buffers,
			Journal: n.journal, Name: logName(i), Sharing: n.sharing,
		})
		if err != nil {
			return err
		}
		n.logs[i].AllowSharing(true)
	}
	if n.journal != nil {
		return n.journal.Recovered() // A second call has no effect.
	}
	return nil
}

// abandon releases the files of a node after a simulated crash.
func (n *node) abandon() {
	for _, l := range n.logs {
		if l != nil {
			_ = l.Close() // The file system is failing or no longer used.
		}
	}
	if n.journal != nil {
		_ = n.journal.Close() // as above
	}
}

// close shuts the node down cleanly.
func (n *node) close() (err error) {
	for i, l := range n.logs {
		n.participants[i].Leave()
		err = errors.Join(err, l.Close())
	}
	err = errors.Join(err, n.committer.Close())
	if n.journal != nil {
		err = errors.Join(err, n.journal.Close())
	}
	return err
}
