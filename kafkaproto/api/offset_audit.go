package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// A tool resets a consumer group with a commit that names no member. A consumer that assigns its
// own partitions sends the same request every few seconds, so the audit lines are limited for each
// connection and group. Another connection or group never loses a line to such a consumer.
const (
	resetLinesBurst    = 10
	resetLineInterval  = 10 * time.Minute
	resetGroupsTracked = 64 // for each connection
)

// resetLines limits the audit lines of one connection. Coordinators' goroutines use it.
type resetLines struct {
	lockorder.Mutex[lockorder.Leaf]
	groups map[string]resetBudget
}

type resetBudget struct {
	fullAt  time.Duration // when the whole burst is available again
	skipped int           // commits since the last line
}

// take reports whether a commit gets a line, and how many commits before it have had none.
func (l *resetLines) take(group string, now time.Duration) (skipped int, ok bool) {
	l.Lock()
	defer l.Unlock()
	b, isKnown := l.groups[group]
	if !isKnown && len(l.groups)%resetGroupsTracked == 0 {
		l.groups = map[string]resetBudget{}
	}
	if next := max(b.fullAt, now) + resetLineInterval; next <= now+resetLinesBurst*resetLineInterval {
		l.groups[group] = resetBudget{fullAt: next}
		return b.skipped, true
	}
	l.groups[group] = resetBudget{b.fullAt, b.skipped + 1}
	return 0, false
}

// auditCommit audits the stored offsets of a commit from outside the group. The HTTP API writes a
// line of its own.
func (c *call) auditCommit(
	what, group, member string, topics []groups.CommitTopic, a groups.CommitResponse,
) {
	if member != "" || a.Err != nil || c.session.isDirect || c.s.o.Authorizer == nil {
		return
	}
	var offsets []string
	for i, t := range a.Topics {
		for j, p := range t.Partitions {
			if p.Err == nil {
				offsets = append(offsets,
					fmt.Sprintf("%s-%d=%d", t.Topic, p.Partition, topics[i].Partitions[j].Offset))
			}
		}
	}
	if len(offsets) == 0 {
		return
	}
	skipped, ok := c.session.resets.take(group, c.s.o.Clock.Elapsed())
	if skipped > 0 {
		what += fmt.Sprintf(", after %d commits without a line", skipped)
	}
	if ok {
		c.auditChange(nil, acl.Read, acl.OfGroup(group), what+": "+strings.Join(offsets, ", "))
	}
}
