package relay

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// DefaultName is the default of Options.Name.
const DefaultName = "chronos-relay"

const (
	// yieldAfter is how long a source may fail before the instance lets a standby try.
	yieldAfter = 30 * time.Second
	// The routes of a direction share roundBytesMax for their rounds, but each gets routeBytesMin.
	roundBytesMax, routeBytesMin = 8 << 20, 1 << 20
)

// backoff gives the pause after a failed session.
var backoff = task.NewBackoff(50*time.Millisecond, 2*time.Second)

// Cluster connects to one side of a relay.
type Cluster interface {
	NewStreamClient(id string, more ...kgo.Opt) (*kgo.Client, error)
	// Explain adds the remedy to the error of a request. isFinal means that the credentials are wrong.
	Explain(ctx context.Context, failure error) (isFinal bool, _ error)
}

// Route names a topic of the source cluster, and the topic of the target cluster that it feeds.
type Route struct{ Source, Target string }

// String returns the route as the command takes it.
func (r Route) String() string { return r.Source + ":" + r.Target }

// digest tells routes apart. Their names could be too long, or collide in '.' and '_'.
func (r Route) digest() string { return fmt.Sprintf("%.4x", sha256.Sum256([]byte(r.String()))) }

// ID returns the name of the route's position topic, group and transactional ID in the target.
func (r Route) ID(name string) string { return fmt.Sprintf("%s.%.100s.%s", name, r.Target, r.digest()) }

// Options configures a Relay. The flags of chronos relay describe the fields.
type Options struct {
	From, To                    Cluster
	Routes                      []Route
	Name, RejectedTopic         string
	KeepPartitions, AtLeastOnce bool
	Resume                      []string
	// Start is a time in Unix milliseconds, service.Earliest or service.Latest. It may be nil.
	Start  *int64
	Clock  clock.Clock
	Logger *zap.Logger

	// Beside sets these.
	side    side
	partner Route
}

// feedsItself reports whether a route's records would return to its source within one cluster.
func (o *Options) feedsItself(route Route) bool {
	reached := []string{route.Target, o.RejectedTopic}
	for range o.Routes {
		for _, next := range o.Routes {
			if slices.Contains(reached, next.Source) && !slices.Contains(reached, next.Target) {
				reached = append(reached, next.Target)
			}
		}
	}
	return slices.Contains(reached, route.Source)
}

// Relay is one instance. Its routes are independent of each other.
type Relay struct{ routes []*route }

// New returns a relay that has not connected yet.
func New(options ...Options) *Relay {
	all := new(Relay)
	for _, o := range options {
		for _, one := range o.Routes {
			logger := o.Logger.With(zap.Stringer("route", one))
			all.routes = append(all.routes, &route{
				Route: one, o: &o, id: one.ID(o.Name), logger: logger, status: newStatus(logger),
				views: make(chan view, 1),
			})
		}
	}
	counts := map[side]int{}
	for _, r := range all.routes {
		counts[r.o.side]++
	}
	for _, r := range all.routes {
		r.roundBytes = max(roundBytesMax/counts[r.o.side], routeBytesMin)
	}
	return all
}

// Run copies records until ctx ends, and finishes its transactions before it returns. It fails only
// if the credentials are wrong from the start, or if a topic would feed itself.
func (r *Relay) Run(ctx context.Context) error {
	all, ctx := errgroup.WithContext(ctx)
	for _, one := range r.routes {
		all.Go(func() error { return one.run(ctx) })
	}
	return all.Wait()
}

type route struct {
	Route
	o          *Options
	id         string
	logger     *zap.Logger
	status     *status
	roundBytes int
	from, to   *kgo.Client // for metadata and other requests that may be repeated
	views      chan view   // has the watcher's latest view, until it is taken

	// These fields outlast the sessions, and belong to their goroutine.
	listedIn         identity // the target that is known to have waited for the route
	positionsID      [16]byte // of the position topic, as last seen
	hasLostPositions bool
	isInput          bool // a single route has met a schedule ID, and makes its target wait
}

// errRejoin ends a membership without a failure.
var errRejoin = errors.New("the instance joins its group again")

func (r *route) run(ctx context.Context) (err error) {
	r.from, err = r.o.From.NewStreamClient(DefaultName, quickRetries...)
	if err != nil {
		return err
	}
	defer r.from.Close()
	r.to, err = r.o.To.NewStreamClient(DefaultName, quickRetries...)
	if err != nil {
		return err
	}
	defer r.to.Close()
	both, ctx := errgroup.WithContext(ctx)
	both.Go(func() error { return r.watch(ctx) })
	for {
		select {
		case <-ctx.Done():
			return both.Wait()
		case v := <-r.views:
			if v.source.err == nil && v.target.cluster != "" {
				r.report(ctx, r.serve(ctx, v))
			} else {
				r.report(ctx, r.createInput(ctx, v))
			}
		}
	}
}

func (r *route) report(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil && !errors.Is(err, errRejoin) && !errors.Is(err, errRenew) {
		r.status.set(about{subject: aboutSession}, err)
	}
}

// serve joins the route's group, and runs sessions while this instance is the active one.
func (r *route) serve(ctx context.Context, v view) error {
	r.notePositions(v.written[r.id])
	if err := r.createTopics(ctx, v); err != nil {
		return fmt.Errorf("target: %w", err)
	}
	m, err := r.join(v.source.cluster)
	if err != nil {
		return err
	}
	defer m.leave(ctx)
	defer func() {
		if ctx.Err() == nil {
			r.status.become(Starting)
		}
	}()
	for pause := time.Duration(0); task.Sleep(r.o.Clock, pause, ctx.Done()); {
		if err := r.standBy(ctx, m, &v); err != nil {
			return err
		}
		began := r.o.Clock.Elapsed()
		err := r.runSession(ctx, m, &v)
		if errors.Is(err, errRejoin) {
			return err
		}
		r.report(ctx, err)
		if pause = backoff.Next(pause); r.o.Clock.Elapsed()-began > backoff.Max {
			pause = 0
		}
	}
	return nil
}

func (r *route) errFeedsItself() error {
	return usage.Errorf("both sides are the same cluster, so topic %s would be relayed onto "+
		"itself; name another cluster or another topic", r.Source)
}
