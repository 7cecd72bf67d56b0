package log

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/journal"
)

// compactNode gives the model's log a commit journal, buffers and a committer, as in a server. A
// journal replay must not restore records that compaction removed.
type compactNode struct {
	fileBytes   int64
	journal     *journal.Journal
	committer   *Committer
	participant *CommitParticipant
}

// open opens the journal. It is called before the log is opened.
func (n *compactNode) open(m *compactModel) error {
	if err := makeDir(m.faulty, "/data"); err != nil {
		return err
	}
	var err error
	n.journal, err = journal.Open(journal.Options{
		FS: m.faulty, Dir: "/data/journal", FileBytes: n.fileBytes, FilesMax: 2 + m.rng.IntN(3),
		Manual: true, Salt: m.rng.Uint64,
	})
	m.o.Journal, m.o.Name = n.journal, "p"
	m.o.Buffers = testBuffers(m.t, int64(m.rng.IntN(64<<10)))
	return err
}

// join creates the committer and registers the opened log.
func (n *compactNode) join(m *compactModel, l *Log) error {
	if err := n.journal.Recovered(); err != nil {
		return err
	}
	n.committer = NewCommitter(CommitterOptions{
		Manual: true, DirectBytes: int64(1 + m.rng.IntN(2000)), Journal: n.journal, Buffers: m.o.Buffers,
	})
	n.participant = n.committer.Join(l, func(end Offset) { m.acked = max(m.acked, end) })
	return nil
}

// flush makes the appends durable, usually through the journal if there is one.
func (m *compactModel) flush() error {
	if m.node == nil || m.rng.IntN(4) == 0 {
		_, err := m.log.Flush()
		return err
	}
	m.node.participant.Dirty()
	_, err := m.node.committer.CommitOnce()
	return err
}

// close closes the log, and the committer and journal if there are any.
func (m *compactModel) close() error {
	n := m.node
	if n == nil {
		return m.log.Close()
	}
	n.participant.Leave()
	if err := m.log.Close(); err != nil {
		return err
	}
	return errors.Join(n.committer.Close(), n.journal.Close())
}
