package httpapi

import (
	"cmp"
	"math"
	"net/http"
	"runtime"
	"strconv"
	"time"

	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/fair"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file applies what the table of routes declares: quotas, pools and revocation.

const (
	// requestsMax limits a user's requests in a lane, because each may use several MiB.
	requestsMax = 16
	// quotaWaitMax is how long a read waits for its quota. A busy consumer of the same user keeps
	// the quota slightly exceeded, which must not fail every read.
	quotaWaitMax = 5 * time.Second
	// quotaClientID is the client ID that quotas see in every HTTP request.
	quotaClientID = "http"
)

// metering says how a route counts toward its caller's quotas.
type metering int

const (
	noRecords metering = iota // transfers no records
	fetched                   // waits briefly for the fetch quota, and its response is charged
	polled                    // is paced by package pull, because its completions must not wait
	produced                  // is refused over the produce quota, and charges what it writes
	redriven                  // is like produced, if its body asks to send dead jobs again
	advanced                  // is like produced, if it brings a recurring record forward
	backedUp                  // is exempt, so that a default for users cannot stop a backup
)

// lane holds the pools for operators' requests.
type lane struct {
	slots *fair.Pool
	// scans limits a user's requests that scan many records to half of the CPUs, which leaves the
	// other half for producers and consumers.
	scans *fair.Pool
}

func newLane() lane {
	return lane{fair.NewPool(requestsMax), fair.NewPool(max(1, runtime.NumCPU()/2))}
}

// laneOf keeps the requests that may wait for remote storage apart from all others.
func (c *call) laneOf(rt route) lane {
	if !rt.downloads || c.MayDownload == nil {
		return c.api.local
	}
	topic := "" // A request for a group may read any of its topics.
	if c.resource.Type == acl.Topic && c.request.PathValue("group") == "" {
		topic = c.resource.Name
	}
	if c.MayDownload(topic) {
		return c.api.remote
	}
	return c.api.local
}

// admit runs a request within its caller's quota and share of the pools. A request holds no slot
// while it waits for either.
func (c *call) admit(rt route) (any, error) {
	if err := c.awaitQuota(rt.quota); err != nil {
		return nil, err
	}
	l, user := c.laneOf(rt), c.caller.Principal
	if rt.scans {
		if !l.scans.Take(c.ctx, user) {
			return nil, c.waitError("other requests that scan many records")
		}
		defer l.scans.Release(user, 1)
		if err := c.checkRevocation(); err != nil {
			return nil, err
		}
	}
	if classes[rt.class].takesSlot {
		if !l.slots.TryTake(user, 1) {
			return nil, c.atLimit(problemf(kindBusy, "%s has used up its share of concurrent requests, "+
				"which is at most %d; try again", user, requestsMax))
		}
		defer l.slots.Release(user, 1)
	}
	return c.api.run(c, rt)
}

// waitError returns the error of a request whose context has ended during a wait.
func (c *call) waitError(awaited string) error {
	if c.api.closing.Err() != nil {
		return problemf(kindUnavailable, "the server is shutting down")
	}
	return problemf(kindBusy, "timeout while waiting for %s; try again", awaited)
}

func (c *call) awaitQuota(m metering) error {
	switch m {
	case produced:
		return c.checkProduceQuota()
	case fetched:
		wait := c.chargeFetched(0)
		if wait == 0 || wait > quotaWaitMax {
			return c.throttled(metadata.QuotaFetched, wait)
		}
		if !task.Sleep(clock.Real(), wait, c.ctx.Done()) {
			return c.waitError("the quota " + metadata.QuotaFetched)
		}
	case noRecords, polled, redriven, advanced, backedUp:
	}
	return nil
}

func (c *call) charge(q Quota, amount int) time.Duration {
	if q == nil {
		return 0
	}
	return q(c.caller.Principal, quotaClientID, amount)
}

func (c *call) chargeProduced(bytes int) time.Duration { return c.charge(c.ProduceQuota, bytes) }

func (c *call) chargeFetched(bytes int) time.Duration { return c.charge(c.FetchQuota, bytes) }

func (c *call) checkProduceQuota() error {
	return c.throttled(metadata.QuotaProduced, c.chargeProduced(0))
}

func (c *call) checkMutationQuota() error {
	return c.throttled(metadata.QuotaMutations, c.charge(c.MutationQuota, 0))
}

// throttled returns the refusal of a caller who must wait for a quota, or nil if wait is 0.
func (c *call) throttled(quota string, wait time.Duration) error {
	if wait <= 0 {
		return nil
	}
	seconds := int(math.Ceil(wait.Seconds()))
	c.writer.Header().Set("Retry-After", strconv.Itoa(seconds))
	return problemf(kindThrottled, "%s is over its quota %s; try again in %d s", c.caller.Principal,
		quota, seconds)
}

// atLimit logs a refusal at one of the caller's limits, and returns it.
func (c *call) atLimit(p *Problem) error {
	c.api.o.ClientLog.Report(clientlog.Event{
		Level: zapcore.WarnLevel, Message: "client request refused", API: c.caller.API,
		ID: c.caller.ClientID, Address: c.caller.Addr.String(),
		Resource: clientlog.NoResource, Principal: c.caller.Principal, Code: strconv.Itoa(p.Status),
		Cause: p.Detail,
	})
	return p
}

func (c *call) hasLoginEnded() bool { return c.api.o.Gate.HasEnded(c.request, c.caller) }

// checkRevocation fails if the caller has lost its login, or a permission that the request has
// needed, since the request began.
func (c *call) checkRevocation() (err error) {
	if c.hasLoginEnded() {
		return problemf(kindUnauthenticated, "the login has expired or was revoked during the request")
	}
	for _, p := range c.granted {
		if !c.sees(p.operation, p.resource) {
			err = cmp.Or(err, c.authorize(p.resource, p.operation))
		}
	}
	return err
}

// reveal is the last step of a response with records, which may have waited for a long time.
func (c *call) reveal(rt route, response any) (any, error) {
	if rt.quota != polled { // Package pull checks before it locks the jobs.
		if err := c.checkRevocation(); err != nil {
			if b, ok := response.(*batches); ok {
				b.release()
			}
			return nil, err
		}
	}
	c.auditRead(response)
	if rt.quota != fetched {
		return response, nil
	}
	e := encode(http.StatusOK, "application/json", response)
	c.chargeFetched(len(e.body))
	return e, nil
}
