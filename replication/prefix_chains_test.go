package replication

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// chain is a series of jobs under one ID, each of which names the one before as its parent.
type chain struct {
	*node
	id, parent string
}

// extend adds a job, and reports whether the partition has accepted it.
func (c *chain) extend(index int32) bool {
	c.t.Helper()
	headers := []string{dueNow, batch.HeaderScheduleID + "=" + c.id}
	if c.parent != "" {
		headers = append(headers, batch.HeaderScheduleParent+"="+c.parent)
	}
	end := c.at(index).LogEnd()
	c.sendAcked(index, "", headers...)
	if c.at(index).LogEnd() == end {
		return false
	}
	c.eachRecord(c.at(index), func(r batch.Record) {
		c.parent = fmt.Sprintf("%d:%s", index, batch.ReadJobOptions(r).Position)
	})
	return true
}

func TestTwoRoundsOfAPrefixAgreeOnlyOnceNoChainDodgesThem(t *testing.T) {
	n := startQueued(t, 2)
	dodging, other := &chain{node: n, id: "user-1"}, &chain{node: n, id: "other"}
	other.extend(0)
	dodging.extend(1)
	round := func(after func(index int32)) (all []entry.Position) {
		for index := range int32(2) {
			quietFrom, err := n.at(index).CancelJobsByPrefix(t.Context(), "user-", nil)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, quietFrom)
			after(index)
		}
		return all
	}
	var before []entry.Position
	for range 4 {
		now := round(func(index int32) {
			if !dodging.extend(index) {
				t.Fatal("the chain should stay ahead of the cutoffs")
			}
		})
		if slices.Equal(now, before) {
			t.Fatal("two rounds agree although the chain goes on")
		}
		before = now
	}
	before = round(func(int32) {})
	orphans := func(index int32) {
		if dodging.extend(index) || !other.extend(index) {
			t.Fatal("exactly the chain with the prefix should have ended")
		}
	}
	if now := round(orphans); !slices.Equal(now, before) || !slices.Equal(round(orphans), before) {
		t.Errorf("an orphan or another prefix has changed %v", before)
	}
}

// beforeRounds calls a function whenever an operation plans a round.
type beforeRounds struct {
	*Manager
	call func()
}

func (b beforeRounds) Image() *metadata.Image {
	b.call()
	return b.Manager.Image()
}

func TestAPrefixGoesRoundUntilItsChainsHaveEnded(t *testing.T) {
	for busyRounds, want := range map[int]error{0: nil, 5: nil, 1000: pending.ErrUnavailable} {
		n, rounds := startQueued(t, 2), 0
		var last *chain
		operations := pending.NewOperations(n.peers, beforeRounds{n.Manager, func() {
			rounds++
			if rounds <= max(busyRounds, 1) {
				last = &chain{node: n, id: fmt.Sprint("user-", rounds)}
				last.extend(0)
				last.extend(1)
			}
		}}, 1)
		o := pending.IDCancellation{Topic: n.topic.Name, ID: []byte("user-"), IsPrefix: true}
		_, err := operations.CancelID(t.Context(), o)
		if !errors.Is(err, want) || err == nil && rounds != max(busyRounds, 1)+1 || last.extend(0) {
			t.Errorf("with successors before %d rounds, the cancellation gives %v after %d", busyRounds, err, rounds)
		}
	}
}
