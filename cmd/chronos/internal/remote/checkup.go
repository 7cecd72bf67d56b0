package remote

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
)

// Checkup is the health of all brokers of a cluster.
type Checkup struct {
	Brokers []BrokerHealth
	// Shared has the conditions that are about the cluster, and not about one broker.
	Shared []overview.Condition
}

// BrokerHealth is what one broker has reported about itself.
type BrokerHealth struct {
	Node     int32 `json:"node"`
	Responds bool  `json:"responds"`
	// IsDown is set if the broker sends no heartbeats either.
	IsDown     bool                 `json:"down,omitempty"`
	Disk       *overview.Disk       `json:"disk,omitempty"`
	Conditions []overview.Condition `json:"conditions"`
}

// Checkup asks the server to collect the health of all brokers.
func (c *HTTPClient) Checkup(ctx context.Context) (*Checkup, error) {
	checkup, err := c.checkOnce(ctx)
	// The server waits only a second for each broker, which a busy one may miss once.
	if err == nil && slices.ContainsFunc(checkup.Brokers, func(b BrokerHealth) bool {
		return !b.Responds && !b.IsDown
	}) {
		return c.checkOnce(ctx)
	}
	return checkup, err
}

func (c *HTTPClient) checkOnce(ctx context.Context) (*Checkup, error) {
	// The first request makes the brokers check their health, so the second one gets a fresh result.
	var list overview.BrokerList
	if err := c.Call(ctx, "GET", "/v1/brokers", nil, &list); err != nil {
		return nil, err
	}
	o := overview.Overview{Health: &overview.Health{}}
	if err := c.Call(ctx, "GET", "/v1/overview", nil, &o); err != nil {
		return nil, err
	}
	about := func(node *int32) []overview.Condition {
		found := []overview.Condition{}
		for _, one := range cmp.Or(o.Health, &overview.Health{}).Conditions {
			if one.Broker == node || one.Broker != nil && node != nil && *one.Broker == *node {
				found = append(found, one)
			}
		}
		return found
	}
	checkup, silent := &Checkup{Shared: about(nil)}, slices.Concat(list.Unreachable, o.Unreachable)
	for _, b := range list.Brokers {
		checkup.Brokers = append(checkup.Brokers, BrokerHealth{
			Node: b.Node, Responds: !slices.Contains(silent, b.Node), IsDown: b.State == httpapi.StateDown,
			Disk: b.Disk, Conditions: about(&b.Node),
		})
	}
	return checkup, nil
}

// HealthRows returns a table with the disk and the names of the conditions of each broker.
func HealthRows(brokers []BrokerHealth) [][]string {
	rows := [][]string{{"BROKER", "DISK", "FREE", "USED", "CONDITIONS"}}
	for _, b := range brokers {
		total, free, used, names := "-", "-", "-", []string(nil)
		if d := b.Disk; d != nil && d.TotalBytes > 0 {
			total, free = flagvalue.RoundedSize(d.TotalBytes), flagvalue.RoundedSize(d.FreeBytes)
			used = fmt.Sprintf("%.0f%%", 100*float64(d.TotalBytes-d.FreeBytes)/float64(d.TotalBytes))
		}
		for _, c := range b.Conditions {
			names = append(names, fmt.Sprintf("%s (%s)", output.Graphic(c.Name), c.Level))
		}
		if !b.Responds {
			names = append(names, "does not respond")
		}
		rows = append(rows,
			[]string{output.NodeCell(b.Node), total, free, used, cmp.Or(strings.Join(names, ", "), "none")})
	}
	return rows
}
