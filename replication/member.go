package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/group"
)

// MemberOptions make a node a member of one group, without a cluster around it: that is how tests
// own every message of a group. Its metadata is its own, so every member must be given the same
// topics in the same order.
type MemberOptions struct {
	// These are the fields of group.Options of the same names.
	ID           group.MemberID
	First        []group.MemberID
	Transport    group.Transport
	BacklogBytes int64
	MarkBytes    int
	MessageBytes int
	ReserveBytes int

	// Await is for a Manual node that has to wait for a commit: it lets the members advance, and their
	// messages arrive, for as long as it likes.
	Await func() error
}

// Group returns the part of such a node in its group, for messages, orders and its status; nil on
// any other node. Advance and Close are the manager's.
func (m *Manager) Group() *group.Group {
	if m.member == nil {
		return nil
	}
	return m.member.Group()
}

// checkMembership refuses to serve a replica's data directory alone: the ends of its logs may not
// be committed, and the others may have gone on.
func (m *Manager) checkMembership() error {
	if m.o.Member != nil || m.broker != nil {
		if m.o.FsyncMode == log.Periodic {
			return errors.New("a member of a group must sync what it acknowledges; use another fsync mode" +
				" than periodic")
		}
		return nil
	}
	for name, whose := range map[string]string{
		datadir.Group:  "a member of a group; start it as that member",
		datadir.Broker: "a broker of a cluster; start it with its --peer-addr",
	} {
		path := m.o.FS.PathJoin(m.o.DataDir, name)
		_, err := m.o.FS.Stat(path)
		if err == nil {
			return fmt.Errorf("%w: %s is that of %s", ErrOtherNode, m.o.DataDir, whose)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("look for %s: %w", path, err)
		}
	}
	return nil
}

// openMember opens the group over the partitions, which are open.
func (m *Manager) openMember() error {
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.offline != nil && damageOf(s.offline) == nil {
				return s.offline
			}
		}
	}
	o := m.o.Member
	limits := cluster.Limits{
		BacklogBytes: o.BacklogBytes, MarkBytes: o.MarkBytes, MessageBytes: o.MessageBytes,
		ReserveBytes: o.ReserveBytes,
	}
	return m.member.Open(m.disk(), datadir.Group, limits,
		group.Options{ID: o.ID, First: o.First, Transport: o.Transport, Logger: m.o.Logger})
}

func (m *Manager) disk() cluster.Disk {
	return cluster.Disk{FS: m.o.FS, Dir: m.o.DataDir, Settled: m.settled, Scrub: m.scrubber}
}

// damageOf returns why a replica is offline for good, or nil. What else keeps one from being opened
// must end a start: the group would take it for lost, and the member would have to be replaced.
func damageOf(offline error) error {
	is := func(target error) bool { return errors.Is(offline, target) }
	if is(log.ErrCorrupt) || is(datadir.ErrDisagree) || is(fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", log.ErrCorrupt, offline)
	}
	return nil
}
