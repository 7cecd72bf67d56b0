package explore

import (
	"bytes"
	"errors"
	"testing"
)

// truncate stops a broker and cuts the end off its replica, which cannot be repaired in place.
func (v victim) truncate(m *machine) {
	v.stop(m)
	data, err := m.fs.ReadFile(v.segment())
	m.check(err)
	f, err := m.fs.OpenLog(v.segment())
	m.check(err)
	m.check(errors.Join(f.Truncate(int64(len(bytes.TrimRight(data, "\x00"))-10)), f.Sync(), f.Close()))
}

// No majority is in sync, so each of the two is replaced while the other one is a tiebreaker.
func TestTwoReplicasAreBeyondRepair(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.truncate(m[0])
		v.truncate(m[1])
		v.start(m[0])
		v.start(m[1])
		v.until("both are rebuilt", func() bool {
			return m[0].isUp() && m[1].isUp() && v.isRebuilt(m[0]) && v.isRebuilt(m[1])
		})
		v.postToAll(v.topic.ID, 1)
		v.converge()
	})
}
