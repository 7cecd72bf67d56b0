package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const logLevelHelp = `Show or set the log level of a running server, or of each broker. LEVEL is debug, info, warn or
error. It lasts until the server restarts, and needs no quorum.

Without --logger, it replaces the levels of all loggers. Each log line names its logger.`

// logLevelTimeout limits the list of the brokers, and then the requests to each.
const logLevelTimeout = 10 * time.Second

// brokerLevels is one broker in the result of chronos cluster log-level.
type brokerLevels struct {
	Node    int32             `json:"node"`
	Loggers map[string]string `json:"loggers,omitempty"` // the levels in effect
	Error   string            `json:"error,omitempty"`
}

// levelChange is what the command is to do. Without a level, it changes nothing.
type levelChange struct {
	level   *string
	loggers []string
}

func newLogLevel(s *remote.Command) *cobra.Command {
	var bootstrap remote.Broker
	var change levelChange
	node := int64(metadata.AllBrokers)
	cmd := s.NewCommand(&cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Show or set the log level, without a restart",
		Long:  logLevelHelp,
		Example: "  chronos cluster log-level debug\n" +
			"  chronos cluster log-level debug --broker 2 --logger clients,groups",
		Args: func(_ *cobra.Command, args []string) error { return change.parse(args) },
		RunE: func(cmd *cobra.Command, _ []string) error {
			addrs, err := brokerAddresses(cmd.Context(), bootstrap, int32(node))
			if err != nil {
				return err
			}
			return printLevels(s.Printer(cmd), change.applyToAll(cmd.Context(), bootstrap, addrs))
		},
	})
	cmd.Flags().Var(flagvalue.Integer(&node, 0, math.MaxInt32), "broker",
		"show or set only the level of the broker with this ID")
	cmd.Flags().Lookup("broker").DefValue = ""
	cmd.Flags().StringSliceVar(&change.loggers, "logger", nil,
		"set only these `loggers`: "+strings.Join(loglevel.Loggers, ", "))
	s.AddBootstrapFlags(cmd, &bootstrap)
	return cmd
}

func (c *levelChange) parse(args []string) error {
	switch {
	case len(args) > 1:
		return usage.Errorf("give one level, such as debug; select with --broker and --logger")
	case len(args) == 0 && len(c.loggers) > 0:
		return usage.Errorf("--logger needs a level, such as debug")
	case len(args) == 0:
		return nil
	}
	level, err := loglevel.Parse(args[0])
	if err != nil {
		return usage.Errorf("invalid level %q: want debug, info, warn or error", args[0])
	}
	c.level = new(loglevel.Name(level))
	for i := range c.loggers {
		c.loggers[i] = strings.ToLower(strings.TrimSpace(c.loggers[i]))
	}
	return nil
}

// withBroker calls f with a connection to one broker.
func withBroker(
	ctx context.Context, b remote.Broker, f func(context.Context, oneBroker) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, logLevelTimeout)
	defer cancel()
	client, err := b.NewClient("chronos-cluster")
	if err != nil {
		return err
	}
	defer client.Close()
	return f(ctx, oneBroker{client.SeedBrokers()[0], b.Addr})
}

// brokerAddresses returns the address of a broker, or of each for metadata.AllBrokers. It includes
// those that count as down, because a broker that is cut off is the one under study.
func brokerAddresses(
	ctx context.Context, bootstrap remote.Broker, node int32,
) (map[int32]string, error) {
	addrs := map[int32]string{}
	err := withBroker(ctx, bootstrap, func(ctx context.Context, b oneBroker) error {
		all, err := b.brokers(ctx, node)
		for _, one := range all {
			addrs[one.NodeID] = net.JoinHostPort(one.Host, strconv.Itoa(int(one.Port)))
		}
		return err
	})
	return addrs, err
}

// applyToAll asks the brokers concurrently, so that one that hangs delays no other.
func (c levelChange) applyToAll(
	ctx context.Context, bootstrap remote.Broker, addrs map[int32]string,
) []brokerLevels {
	all := make([]brokerLevels, len(addrs))
	var running sync.WaitGroup
	for i, node := range slices.Sorted(maps.Keys(addrs)) {
		own, result := bootstrap, &all[i]
		own.Addr, result.Node = addrs[node], node
		running.Go(func() {
			err := withBroker(ctx, own, func(ctx context.Context, b oneBroker) (err error) {
				result.Loggers, err = c.apply(ctx, b, resourceName(node))
				return err
			})
			if err != nil {
				result.Error = err.Error()
			}
		})
	}
	running.Wait()
	return all
}

// apply makes the change at one broker, and returns its levels.
func (c levelChange) apply(
	ctx context.Context, broker kmsg.Requestor, name string,
) (map[string]string, error) {
	levels, err := readLevels(ctx, broker, name)
	if err != nil || c.level == nil {
		return levels, err
	}
	set := map[string]*string{}
	for _, logger := range c.loggers {
		set[logger] = c.level
	}
	if len(set) == 0 {
		for logger := range levels {
			set[logger] = nil
		}
		set[loglevel.Root] = c.level
	}
	change := configs.Change{Kind: configs.Loggers, Name: name, Set: set}
	err = configs.Alter(ctx, broker, false, change)
	if err != nil && !service.IsAnswer(err) {
		return nil, fmt.Errorf("the level may or may not have changed: %w", err)
	} else if err != nil {
		return nil, err
	}
	return readLevels(ctx, broker, name)
}

func readLevels(
	ctx context.Context, broker kmsg.Requestor, name string,
) (map[string]string, error) {
	described, err := configs.Query{Kind: configs.Loggers}.Get(ctx, broker, name)
	if err != nil {
		return nil, err
	}
	levels := map[string]string{}
	for logger, c := range described {
		levels[logger] = strings.ToLower(c.Text)
	}
	return levels, nil
}

// printLevels prints the brokers that have responded, and returns an error that names the others.
func printLevels(p *output.Printer, all []brokerLevels) (err error) {
	rows := [][]string{{"BROKER", "LEVEL", "EXCEPT"}}
	var failures []string
	for _, b := range all {
		if b.Error != "" {
			failures = append(failures, fmt.Sprintf("broker %d: %s", b.Node, b.Error))
		} else {
			rows = append(rows, b.row())
		}
	}
	if p.JSON {
		err = p.Object(map[string]any{"brokers": all})
	} else if len(rows) > 1 {
		err = p.Table(rows)
	}
	if len(failures) > 0 {
		return errors.New(strings.Join(failures, "; "))
	}
	return err
}

func (b brokerLevels) row() []string {
	root := b.Loggers[loglevel.Root]
	var others []string
	for _, logger := range slices.Sorted(maps.Keys(b.Loggers)) {
		if level := b.Loggers[logger]; level != root {
			others = append(others, logger+"="+level)
		}
	}
	except := cmp.Or(strings.Join(others, ","), "-")
	return []string{output.NodeCell(b.Node), output.Graphic(root), output.Graphic(except)}
}
