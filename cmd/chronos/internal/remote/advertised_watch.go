package remote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// reviewPause is the time before each review of the addresses.
	reviewPause = 2 * time.Second
	// wrongAfter is how long an address must fail. A cluster stops listing a dead broker much sooner.
	wrongAfter = 6 * time.Second
	// contactsMax limits the addresses that are watched.
	contactsMax = 1024
)

// addressWatch tells a wrong advertised address from a broker that is down, for all Kafka clients
// of one command and one cluster. It is their dialer, and a hook.
//
// While a client wants an address that has never worked, the watch reviews all addresses. One is
// wrong if it fails for wrongAfter, while a bootstrap broker responds and its broker is running.
// Dials to it then fail at once with an AddressError, so a command ends if it needs that broker,
// and otherwise goes on. The reviews continue with the dials, and any doubt lifts the verdict, so
// a worker that retries recovers.
type addressWatch struct {
	target  target
	clock   clock.Clock
	warn    func(error) // is called once for each verdict
	running context.Context
	stop    context.CancelFunc // ends the reviews, which otherwise end with the dials
	first   sync.Once

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		contacts    map[string]*contact
		isReviewing bool // a review is running or scheduled
		isWanted    bool // there has been a dial since the last review began
	}
}

// contact is what the watch knows about one address.
type contact struct {
	isDialled, hasFailed, isReached, isReported bool

	since time.Time // the start of the suspicion, or zero
	// attempts ends the dials and handshakes. Its cause is the verdict.
	attempts context.Context
	condemn  context.CancelCauseFunc
}

func (c *contact) verdict() *AddressError {
	wrong, _ := errors.AsType[*AddressError](context.Cause(c.attempts))
	return wrong
}

func (c *contact) isOpen() bool { return c.isDialled && !c.isReached }

func (c *contact) acquit() {
	c.since, c.isReported = time.Time{}, false
	if c.attempts == nil || c.attempts.Err() != nil {
		c.attempts, c.condemn = context.WithCancelCause(context.Background())
	}
}

func newAddressWatch(t target, c clock.Clock, warn func(error)) *addressWatch {
	w := &addressWatch{target: t, clock: c, warn: warn}
	w.running, w.stop = context.WithCancel(context.Background())
	w.mu.contacts = map[string]*contact{}
	return w
}

// contactLocked returns nil for an address that is not watched.
func (w *addressWatch) contactLocked(addr string) *contact {
	isNew := w.mu.contacts[addr] == nil && !slices.Contains(w.target.Bootstrap, addr)
	if isNew && len(w.mu.contacts) < contactsMax {
		w.mu.contacts[addr] = new(contact)
		w.mu.contacts[addr].acquit()
	}
	return w.mu.contacts[addr]
}

// noteDial returns the context of the attempts at an address, or nil if it is above suspicion.
func (w *addressWatch) noteDial(addr string) context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.contactLocked(addr)
	if c == nil || c.isReached {
		return nil
	}
	c.isDialled, w.mu.isWanted = true, true
	if c.since.IsZero() {
		c.since = w.clock.Now()
	}
	if !w.mu.isReviewing {
		w.mu.isReviewing = true
		w.clock.AfterFunc(reviewPause, w.review)
	}
	return c.attempts
}

func (w *addressWatch) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	attempts := w.noteDial(addr)
	if attempts == nil {
		return w.target.credentials.dial(ctx, network, addr)
	}
	w.first.Do(func() { w.checkLocalNode(addr) })
	if attempts.Err() == nil {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(attempts, cancel)()
		conn, err := w.target.credentials.dial(ctx, network, addr)
		if err == nil {
			return watchedConn{conn, context.AfterFunc(attempts, func() { _ = conn.Close() })}, nil
		}
		if attempts.Err() == nil {
			return nil, err
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: context.Cause(attempts)}
}

// watchedConn is a connection that a verdict closes, because its handshake may hang.
type watchedConn struct {
	net.Conn
	release func() bool
}

// Close implements net.Conn.
func (c watchedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// OnBrokerConnect implements kgo.HookBrokerConnect, which follows the handshake and the login.
func (w *addressWatch) OnBrokerConnect(
	broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error,
) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.mu.contacts[joinAddr(broker.Host, broker.Port)]
	if c != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, kgo.ErrClientClosed) {
		c.isReached, c.hasFailed = c.isReached || err == nil, err != nil
	}
}

// checkLocalNode tests the loopback address of a single node before its first use. Behind a port
// mapping, it can belong to any server. ChronosDB refuses a handshake that names another cluster,
// and TLS or a login would fail, but an older Kafka in plaintext would take the records.
func (w *addressWatch) checkLocalNode(addr string) {
	t := w.target
	host, _, _ := net.SplitHostPort(addr)
	isPlain := !t.credentials.UsesTLS() && !t.credentials.UsesSASL()
	if !isPlain || !flagvalue.IsLoopback(host) || len(t.Bootstrap) > 1 {
		return
	}
	for _, e := range w.survey(1).wrong {
		w.mu.Lock()
		if c := w.mu.contacts[e.addr]; c != nil && !errors.Is(e.cause, errSilent) {
			c.condemn(e)
		}
		w.mu.Unlock()
	}
}

// survey is the result of one test of a cluster's addresses.
type survey struct {
	isComplete bool
	wrong      []*AddressError
	// isVouched means that the brokers of those addresses are not simply down.
	isVouched bool
	isTotal   bool // no address works, not even that of the broker that has responded
}

// survey tests the addresses of a cluster, unless it has more than brokersMax brokers.
func (w *addressWatch) survey(brokersMax int) (s survey) {
	seed, known, err := w.target.firstInspected(w.running, ExtraTimeout)
	if err != nil || len(known.Brokers) > brokersMax {
		return s
	}
	wrong := w.target.wrongAmong(w.running, ExtraTimeout, clusterIDOf(known), advertisedIn(known))
	if len(wrong) == 0 {
		return survey{isComplete: true}
	}
	// A broker may have stopped meanwhile. Apache Kafka goes on listing one for many seconds, and so
	// does a broker that has lost its quorum.
	isChronos := false
	known, err = seed.inspect(w.running, ExtraTimeout, func(ctx context.Context, b *kgo.Broker) {
		_, err := describeListener(ctx, b)
		isChronos = err == nil
	})
	if err != nil {
		return s
	}
	listed := advertisedIn(known)
	s.wrong = slices.DeleteFunc(wrong, func(e *AddressError) bool {
		return !slices.Contains(listed, e.advertisement)
	})
	s.isComplete, s.isTotal = true, len(s.wrong) == len(listed)
	s.isVouched = s.isTotal || isChronos && checkContact(known) == nil
	return s
}

func (w *addressWatch) hasContact(test func(*contact) bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(slices.Collect(maps.Values(w.mu.contacts)), test)
}

func (w *addressWatch) review() {
	w.mu.Lock()
	w.mu.isWanted = false
	w.mu.Unlock()
	var s survey
	began := w.clock.Now()
	if w.running.Err() == nil && w.hasContact((*contact).isOpen) {
		s = w.survey(contactsMax)
	}
	if w.running.Err() != nil {
		return
	}
	for _, e := range w.judge(s, began) {
		w.warn(e)
	}
}

// judge applies a survey, schedules the next review if one is needed, and returns the new verdicts.
func (w *addressWatch) judge(s survey, began time.Time) (news []*AddressError) {
	w.mu.Lock()
	defer w.mu.Unlock()
	suspects := map[*contact]*AddressError{}
	for _, e := range s.wrong {
		if s.isVouched || e.IsTaken() {
			suspects[w.contactLocked(e.addr)] = e
		}
	}
	w.mu.isReviewing = w.mu.isWanted
	for _, c := range w.mu.contacts {
		old, e := c.verdict(), suspects[c]
		switch {
		case c.isReached:
			continue
		case old != nil && old.IsTaken() && !s.isComplete: // Doubt must not let records go astray.
		case e == nil:
			c.acquit()
			continue
		case c.since.IsZero():
			c.since = began
		case w.clock.Now().Sub(c.since) >= wrongAfter:
			c.condemn(e)
		}
		switch {
		case !c.isDialled || c.isReported:
		case c.verdict() == nil:
			w.mu.isReviewing = true
		default:
			c.isReported, news = true, append(news, c.verdict())
		}
	}
	if w.mu.isReviewing {
		w.clock.AfterFunc(reviewPause, w.review)
	}
	return news
}

// failure returns the error of an address at which the clients have only failed, or nil. Without a
// verdict, it takes a survey, of which needsAll accepts only one in which no address works.
func (w *addressWatch) failure(needsAll bool) (wrong *AddressError, isReported bool) {
	var failed []string
	w.mu.Lock()
	for _, addr := range slices.Sorted(maps.Keys(w.mu.contacts)) {
		if c := w.mu.contacts[addr]; c.isOpen() && c.hasFailed {
			failed = append(failed, addr)
			if wrong == nil {
				wrong, isReported = c.verdict(), c.isReported
			}
		}
	}
	w.mu.Unlock()
	isPartial := w.hasContact(func(c *contact) bool { return c.isReached })
	if wrong != nil || len(failed) == 0 || needsAll && isPartial {
		return wrong, isReported
	}
	s := w.survey(contactsMax)
	for _, e := range s.wrong {
		if slices.Contains(failed, e.addr) && (s.isTotal || !needsAll) {
			return e, false
		}
	}
	return nil, false
}

// explain takes the result of a command, and names a wrong address that may have caused it. After a
// success it warns, because some commands leave out what they cannot read.
func (w *addressWatch) explain(err error) error {
	isRefusal := service.IsAnswer(err) && !errors.Is(err, kerr.LeaderNotAvailable)
	if isRefusal || errors.As(err, new(*usage.Error)) {
		return err
	}
	wrong, isReported := w.failure(err == nil)
	if wrong != nil && err == nil && !isReported {
		w.warn(wrong)
	}
	if wrong == nil || err == nil {
		return err
	}
	text := strings.ReplaceAll(err.Error(), "; "+ErrNoBroker.Error(), "")
	if strings.Contains(text, AddressRemedy) {
		return errors.New(text)
	}
	return fmt.Errorf("%w; the failure was: %s", wrong, text)
}
