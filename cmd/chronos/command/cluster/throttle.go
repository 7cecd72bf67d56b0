package cluster

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const throttleHelp = `Show or set how fast each broker sends and receives copies of replicas. Copies
are made when replicas move, and when a disk is replaced.

RATE is one of:

  a size per second   such as 50MiB or 50MB/s. It is granted in addition to what clients write to
                      the copied partitions, so a copy always ends.
  auto                the default. Copies run at full speed, but yield to client writes unless
                      their replica group is at risk.
  off                 no limit at all.

The rate applies to running copies at once. Without --broker, it replaces the rates of all brokers.
With --broker, auto makes that broker follow the cluster's rate again. A copy without which a
replica group has no quorum is never throttled.

The command uses Kafka's configs leader.replication.throttled.rate (send) and
follower.replication.throttled.rate (receive).`

// throttleTimeout limits the whole command.
const throttleTimeout = 30 * time.Second

var rateConfigs = []string{metadata.ConfigSendRate, metadata.ConfigReceiveRate}

// throttles is the result of chronos cluster throttle.
type throttles struct {
	Cluster throttleRates    `json:"cluster"`
	Brokers []brokerThrottle `json:"brokers"`
}

type brokerThrottle struct {
	Node int32 `json:"node"`
	throttleRates
}

type throttleRates struct {
	Send    throttleRate `json:"send"`
	Receive throttleRate `json:"receive"`
}

type throttleRate struct {
	Mode string `json:"mode"` // auto, off or limit
	// BytesPerSecond is set if Mode is limit.
	BytesPerSecond *int64 `json:"bytes_per_second,omitempty"`
	// Source is where the rate is set: broker or cluster. It is empty if Mode is auto.
	Source string `json:"source,omitempty"`
}

func newThrottle(s *remote.Command) *cobra.Command {
	var bootstrap remote.Broker
	var rate *string
	node := int64(metadata.AllBrokers)
	cmd := s.NewCommand(&cobra.Command{
		Use:   "throttle [RATE]",
		Short: "Show or set the rate at which replicas are copied",
		Long:  throttleHelp,
		Example: "  chronos cluster throttle\n  chronos cluster throttle 50MiB\n" +
			"  chronos cluster throttle 10MB/s --broker 4\n  chronos cluster throttle auto",
		Args: func(_ *cobra.Command, args []string) (err error) {
			if len(args) > 0 {
				rate, err = parseRate(strings.Join(args, " ")) // An unquoted "50 MB/s" is two arguments.
			}
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), throttleTimeout)
			defer cancel()
			client, err := bootstrap.NewClient("chronos-cluster")
			if err != nil {
				return err
			}
			defer client.Close()
			a := throttleAdmin{oneBroker{client.SeedBrokers()[0], bootstrap.Addr}}
			result, err := a.run(ctx, int32(node), len(args) > 0, rate)
			if err != nil {
				return err
			}
			return printThrottles(s.Printer(cmd), result)
		},
	})
	cmd.Flags().Var(flagvalue.Integer(&node, 0, math.MaxInt32), "broker",
		"show or set only the rate of the broker with this ID")
	cmd.Flags().Lookup("broker").DefValue = ""
	s.AddBootstrapFlags(cmd, &bootstrap)
	return cmd
}

// parseRate returns the value of the rate configs. It is nil for auto, which deletes them.
func parseRate(text string) (*string, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "auto", "default":
		return nil, nil //nolint:nilnil // A nil value deletes a config.
	case "off", "none", "unlimited":
		return new(strconv.FormatInt(metadata.NoRateLimit, 10)), nil
	}
	bytes, err := flagvalue.ParseRate(text)
	switch {
	case errors.Is(err, flagvalue.ErrRateInBits):
		return nil, usage.Errorf("the rate %q is in bits; give bytes per second, such as 50MB/s", text)
	case err != nil:
		return nil, usage.Errorf("invalid rate %q: want bytes per second such as 50MiB or 50MB/s, "+
			"auto, or off", text)
	case bytes < flagvalue.RateMin:
		return nil, usage.Errorf("the rate %q is below 1KB/s, at which copies would hardly move; add a "+
			"unit as in 50MiB, or use off for no limit", text)
	}
	return new(strconv.FormatInt(bytes, 10)), nil
}

type throttleAdmin struct{ oneBroker }

// run sets the rate of a broker or of metadata.AllBrokers if sets is true, and returns the rates.
func (a throttleAdmin) run(
	ctx context.Context, node int32, sets bool, rate *string,
) (throttles, error) {
	brokers, err := a.brokers(ctx, node)
	if err != nil {
		return throttles{}, err
	}
	var nodes []int32
	for _, b := range brokers {
		nodes = append(nodes, b.NodeID)
	}
	current, err := a.describe(ctx, nodes)
	if err != nil || !sets {
		return current, err
	}
	if err := a.set(ctx, node, rate); err != nil {
		return current, err
	}
	for _, b := range current.Brokers {
		if node == metadata.AllBrokers && (b.Send.Source == "broker" || b.Receive.Source == "broker") {
			if err := a.set(ctx, b.Node, nil); err != nil {
				return current, err
			}
		}
	}
	return a.describe(ctx, nodes)
}

func (a throttleAdmin) set(ctx context.Context, node int32, rate *string) error {
	return configs.Alter(ctx, a, false, configs.Change{
		Kind: configs.Broker, Name: resourceName(node),
		Set: map[string]*string{metadata.ConfigSendRate: rate, metadata.ConfigReceiveRate: rate},
	})
}

func (a throttleAdmin) describe(ctx context.Context, nodes []int32) (all throttles, _ error) {
	names := []string{resourceName(metadata.AllBrokers)}
	for _, node := range nodes {
		names = append(names, resourceName(node))
	}
	described, err := configs.Query{Kind: configs.Broker, Keys: rateConfigs}.Describe(ctx, a, names...)
	if err != nil {
		return all, err
	}
	for _, r := range described {
		if r.Err != nil {
			return all, r.Err
		}
		rates := throttleRates{
			rateOf(r.Configs[metadata.ConfigSendRate]), rateOf(r.Configs[metadata.ConfigReceiveRate]),
		}
		if node, err := strconv.ParseInt(r.Name, 10, 32); err == nil {
			all.Brokers = append(all.Brokers, brokerThrottle{int32(node), rates})
		} else {
			all.Cluster = rates
		}
	}
	return all, nil
}

func resourceName(node int32) string {
	if node == metadata.AllBrokers {
		return ""
	}
	return strconv.Itoa(int(node))
}

func rateOf(c configs.Config) throttleRate {
	bytes, err := strconv.ParseInt(c.Text, 10, 64)
	if err != nil {
		return throttleRate{Mode: "auto"}
	}
	rate := throttleRate{Mode: "limit", BytesPerSecond: &bytes, Source: "cluster"}
	if bytes == metadata.NoRateLimit {
		rate.Mode, rate.BytesPerSecond = "off", nil
	}
	if c.IsSet {
		rate.Source = "broker"
	}
	return rate
}

func printThrottles(p *output.Printer, all throttles) error {
	if p.JSON {
		return p.Object(all)
	}
	rows := [][]string{
		{"BROKER", "SEND", "RECEIVE"}, {"default", all.Cluster.Send.cell(), all.Cluster.Receive.cell()},
	}
	for _, b := range all.Brokers {
		rows = append(rows, []string{output.NodeCell(b.Node), b.Send.cell(), b.Receive.cell()})
	}
	return p.Table(rows)
}

func (r throttleRate) cell() string {
	text := r.Mode
	if r.BytesPerSecond != nil {
		text = flagvalue.FormatSize(*r.BytesPerSecond) + "/s"
	}
	if r.Source == "broker" {
		text += " (own)"
	}
	return text
}
