package audit

import (
	"net/netip"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// accessPeriod is how long the repeats of a login or a read are counted before their summary.
	accessPeriod = 10 * time.Minute
	// userAccessesMax limits the distinct logins of one user in a period, and separately the reads
	// whose repeats are counted.
	userAccessesMax = 256
	// accessesMax limits those of all users. Reaching it ends the period, and omits nothing.
	accessesMax = 128 * userAccessesMax
	// clientIDBytesMax limits the client ID in a line.
	clientIDBytesMax = 249
)

// access is what makes a login or a read distinct. It has nothing that a client can vary freely,
// such as its client ID.
type access struct {
	account
	listener  string
	addr      netip.Addr
	mechanism string       // of a login
	api       string       // of a read
	resource  acl.Resource // of a read
}

// account is the unit of the limit, so that no flood hides the line of another user.
type account struct {
	principal string
	verdict   Verdict
}

// tally counts the accesses of one period.
type tally struct {
	repeats  map[access]int64 // the events after the first
	accounts map[account]usage
}

type usage struct {
	distinct int
	omitted  int64
}

// add counts an event, and reports whether it needs a line at once.
func (t *tally) add(a access) (isFirst bool) {
	if n, ok := t.repeats[a]; ok {
		t.repeats[a] = n + 1
		return false
	}
	if t.repeats == nil {
		t.repeats, t.accounts = map[access]int64{}, map[account]usage{}
	}
	u := t.accounts[a.account]
	if isFirst = u.distinct < userAccessesMax; isFirst {
		t.repeats[a] = 0
		u.distinct++
	} else if a.verdict == recordsRead {
		return true // Otherwise a user could hide a read behind harmless ones.
	} else {
		u.omitted++
	}
	t.accounts[a.account] = u
	return isFirst
}

// accesses is the state of a Log that records logins and reads.
type accesses struct {
	stop, ended chan struct{}
	stopOnce    sync.Once
	mu          struct {
		lockorder.Mutex[lockorder.Leaf]
		tally
	}
}

// take ends the period, unless it has fewer than the given number of distinct accesses.
func (s *accesses) take(distinctMin int) (ended tally) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.repeats) >= distinctMin {
		ended, s.mu.tally = s.mu.tally, tally{}
	}
	return ended
}

// Login records a successful authentication, if Options.Access is set.
func (l *Log) Login(c Client, mechanism string) {
	l.record(c, access{account: account{c.Principal, loggedIn}, mechanism: mechanism})
}

// Read records that a response has keys or values of a resource, if Options.Access is set.
func (l *Log) Read(c Client, res acl.Resource) {
	l.record(c, access{account: account{c.Principal, recordsRead}, api: c.API, resource: res})
}

// record writes the first line of an access before it returns, so that no queue can drop it.
func (l *Log) record(c Client, a access) {
	if l == nil || l.accesses == nil {
		return
	}
	a.listener, a.addr = c.Listener, c.Addr
	s := l.accesses
	s.mu.Lock()
	isFirst := s.mu.add(a)
	s.mu.Unlock()
	if isFirst {
		c.API, c.ClientID = a.api, clientlog.Sanitize(c.ClientID, clientIDBytesMax)
		l.write(l.accessFields(c, a))
		l.summarize(s.take(accessesMax))
	}
}

func (l *Log) accessFields(c Client, a access) []zap.Field {
	e := eventOf(c, a.verdict, "")
	if a.verdict == recordsRead {
		e.Code, e.Kind, e.Name = acl.Read.String(), a.resource.Type.String(), a.resource.Name
	}
	return appendText(l.fields(e), "mechanism", a.mechanism)
}

// summarize writes the counts of a period that has ended.
func (l *Log) summarize(t tally) {
	for a, times := range t.repeats {
		if times > 0 {
			c := Client{Principal: a.principal, Addr: a.addr, Listener: a.listener, API: a.api}
			l.write(append(l.accessFields(c, a), zap.Int64("times", times)))
		}
	}
	for a, u := range t.accounts {
		if u.omitted > 0 {
			cause := "the user has exceeded the limit of lines with the verdict " + string(a.verdict)
			e := eventOf(Client{Principal: a.principal}, omitted, cause)
			l.write(append(l.fields(e), zap.Int64("times", u.omitted)))
		}
	}
}

// startAccesses begins the first period.
func (l *Log) startAccesses() {
	s := &accesses{stop: make(chan struct{}), ended: make(chan struct{})}
	l.accesses = s
	timer := l.o.Clock.NewTimer(accessPeriod)
	// Close stops this goroutine and waits for it.
	go func() {
		defer close(s.ended)
		defer timer.Stop()
		for {
			select {
			case <-timer.C():
				timer.Reset(accessPeriod)
				l.summarize(s.take(0))
			case <-s.stop:
				l.summarize(s.take(0))
				return
			}
		}
	}()
}
