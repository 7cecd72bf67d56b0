package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/kafkaproto/inputtag"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/input"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file tells a target that waits for the route how far the source is copied.

const (
	// probeInterval must fit into the topic's margin several times. A target that does not wait is
	// asked at unlistedInterval whether it does so now.
	probeInterval, unlistedInterval = 200 * time.Millisecond, 5 * time.Second
	// probesMax limits the open probes. Beyond it, each one replaces the newest.
	probesMax = 512
)

type ticket struct {
	input.Ticket
	encoded []byte
}

// tickets has an entry for each partition of the target that waits for the route.
type tickets map[int32]ticket

// probe has tickets, and the high watermarks that the source had after they were issued.
type probe struct {
	tickets tickets
	source  identity
	ends    []int64
}

func (p *probe) isPassedBy(at *position) bool {
	if at == nil || at.Source != p.source || len(at.Marks) > len(p.ends) {
		return false
	}
	for i, end := range p.ends {
		if end > 0 && (i >= len(at.Marks) || at.Marks[i].Next < end) {
			return false
		}
	}
	return true
}

// exchange returns tickets to the target's leaders, and takes new ones. isUnlisted means that every
// leader has responded, and none with a ticket.
func (r *route) exchange(ctx context.Context, report tickets) (fresh tickets, isUnlisted bool) {
	target := describe(ctx, r.to, r.Target)[r.Target]
	fresh, found := tickets{}, listEnds(ctx, r.to, r.Target, target, r.id, report)
	for i, p := range found {
		encoded, _ := inputtag.Get(&p.UnknownTags)
		if t, ok := input.DecodeTicket(encoded); ok {
			fresh[i] = ticket{t, encoded}
		}
	}
	return fresh, len(fresh) == 0 && len(found) > 0 && len(found) == len(target.leaders)
}

// beginWait precedes the copy of a single route's first schedule ID. If the target obeys that, the
// route becomes its input, and the result is errRenew.
func (s *session) beginWait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	const name = metadata.ConfigScheduleEnable
	found, err := configs.Query{Kind: configs.Topic, Keys: []string{name}}.Get(ctx, s.to, s.Target)
	switch {
	case err != nil:
		return fmt.Errorf("target: the records have schedule IDs, so topic %s may have to wait for the "+
			"relay; allow AlterConfigs on it: %w", s.Target, err)
	case !strings.EqualFold(found[name].Text, "true"):
	case s.o.AtLeastOnce: // Only a transaction is exempt from the limit on pending records.
		s.status.warn(aboutCancels, fmt.Errorf("topic %s does not wait for this route, so after an "+
			"outage it delivers records that were cancelled in time; omit --at-least-once", s.Target))
	default:
		s.isInput = true
		return errRenew
	}
	s.hasNoWait = true
	return nil
}

// takeTickets begins a session, before it reads its position. An input makes its target wait, but
// only once, so that an operator can end the wait.
func (s *session) takeTickets(ctx context.Context) error {
	if s.o.side == outbound {
		return nil
	}
	target, isUnlisted := s.w.topics[s.Target].identity(), false
	isInput := s.o.side == inbound || s.isInput
	s.first, isUnlisted = s.exchange(ctx, nil)
	if isInput && isUnlisted && s.listedIn != target {
		if err := s.list(ctx); err != nil {
			return err
		}
		s.first, isUnlisted = s.exchange(ctx, nil)
	}
	s.waits = len(s.first) > 0
	var ended error
	switch {
	case s.waits && (s.o.AtLeastOnce || s.o.RejectedTopic == ""):
		s.listedIn = target
		s.status.warn(aboutWait, fmt.Errorf("topic %s waits for this route, so a record that it refuses "+
			"stops all its deliveries; use --rejected-topic without --at-least-once, and when you retire "+
			"the route, run: chronos topic alter %[1]s --default %s", s.Target, metadata.ConfigInputRoutes))
	case s.waits:
		s.listedIn = target
	case !isUnlisted && (isInput || s.listedIn == target):
		return fmt.Errorf("topic %s lacks a leader", s.Target)
	case isInput && s.listedIn != target:
		return fmt.Errorf("topic %s does not wait for the relay yet; that needs Write on it and on the "+
			"transactional ID %s", s.Target, s.id)
	case isInput:
		ended = fmt.Errorf("topic %s no longer waits for this relay, so a cancellation can lose; restart "+
			"the relay to list it in %s again", s.Target, metadata.ConfigInputRoutes)
	}
	s.status.set(about{subject: aboutWait}, ended)
	return nil
}

// list adds the route to the configs of its target.
func (r *route) list(ctx context.Context) error {
	request := kmsg.IncrementalAlterConfigsRequest{
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r.Target,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
				Name: metadata.ConfigInputRoutes, Op: kmsg.IncrementalAlterConfigOpAppend, Value: &r.id,
			}},
		}},
	}
	response, err := request.RequestWith(ctx, r.to)
	for i := 0; err == nil && i < len(response.Resources); i++ {
		err = service.ErrorOf(response.Resources[i].ErrorCode, response.Resources[i].ErrorMessage)
	}
	if err != nil {
		return fmt.Errorf("cannot make topic %s wait for the relay: %w; %s", r.Target, err, waitNeeds)
	}
	r.logger.Info("the target's deliveries now wait for this route")
	return nil
}

const waitNeeds = "--chronos must name ChronosDB, and --dry-run prints the topics and ACLs"

// errRenew ends a session without a failure.
var errRenew = errors.New("the route begins a new session")

// reportInput probes and reports until g stops. It returns errRenew if a ticket has another term
// than those in first, because that leader's log may have another position.
func (s *session) reportInput(g *task.Group) error {
	var open []probe
	ctx := g.Context()
	for pause := time.Duration(0); task.Sleep(s.o.Clock, pause, g.Done()); {
		var report tickets
		for i, p := range slices.Backward(open) {
			if p.isPassedBy(s.verified()) {
				report, open = p.tickets, open[i+1:]
				break
			}
		}
		fresh, isUnlisted := s.exchange(ctx, report)
		for i, t := range fresh {
			if first, ok := s.first[i]; !ok || first.Term != t.Term {
				return errRenew
			}
		}
		pause = probeInterval
		switch {
		case isUnlisted && s.waits:
			return errRenew
		case isUnlisted:
			pause = unlistedInterval
		case len(fresh) > 0:
			if source, ends, ok := s.watermarks(ctx); ok {
				open = append(open[:min(len(open), probesMax-1)], probe{fresh, source, ends})
			}
		}
	}
	return nil
}
