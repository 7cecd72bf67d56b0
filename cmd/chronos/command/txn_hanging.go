package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// txnOpen is a transaction that is open in a partition.
type txnOpen struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	StartOffset   int64  `json:"start_offset"`
	ProducerID    int64  `json:"producer_id"`
	ProducerEpoch int16  `json:"producer_epoch"`
	ActiveMs      int64  `json:"active_ms"` // the producer's last activity, in Unix milliseconds
	DryRun        bool   `json:"dry_run,omitempty"`

	coordinatorEpoch int32
}

// partitionsOf returns the partitions of a topic. It fails if the topic does not exist.
func partitionsOf(ctx context.Context, client Admin, topic string) (kadm.TopicsSet, error) {
	found, err := client.Metadata(ctx, topic)
	if err != nil {
		return nil, err
	}
	if err := found.Topics[topic].Err; err != nil {
		return nil, fmt.Errorf("topic %s: %w", output.Visible(&topic, nil), err)
	}
	return found.Topics.TopicsSet(), nil
}

// openTxnsOf returns the open transactions in the given partitions, or in all partitions if the set
// is empty.
func openTxnsOf(ctx context.Context, client Admin, of kadm.TopicsSet) ([]txnOpen, error) {
	all, err := client.DescribeProducers(ctx, of)
	if err != nil {
		return nil, err
	}
	var open []txnOpen
	var rejected []error
	for _, partition := range all.SortedPartitions() {
		if partition.Err != nil {
			rejected = append(rejected, fmt.Errorf("%s-%d: %w",
				output.Visible(&partition.Topic, nil), partition.Partition, partition.Err))
		}
	}
	for _, p := range all.SortedProducers() {
		if p.CurrentTxnStartOffset < 0 {
			continue
		}
		open = append(open, txnOpen{
			Topic: p.Topic, Partition: p.Partition, StartOffset: p.CurrentTxnStartOffset,
			ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, ActiveMs: p.LastTimestamp,
			coordinatorEpoch: p.CoordinatorEpoch,
		})
	}
	return open, errors.Join(rejected...)
}

func (t *txnCommand) newFindHanging() *cobra.Command {
	var topic string
	timeout := 15 * time.Minute // the default of kafka-transactions.sh
	cmd := t.NewAdminCommand(&cobra.Command{
		Use:   "find-hanging",
		Short: "Find open transactions that no coordinator will end",
		Long: `Find transactions that are open in a partition but unknown to their coordinator. They
block read_committed consumers until you end them with chronos txn abort.`,
		Example: "  chronos txn find-hanging\n  chronos txn find-hanging --topic orders -o json",
		Args:    usage.NoArguments,
	}, func(ctx context.Context, client Admin, p *output.Printer, _ []string) error {
		var of kadm.TopicsSet // nil selects all topics.
		if topic != "" {
			var err error
			if of, err = partitionsOf(ctx, client, topic); err != nil {
				return err
			}
		}
		open, err := openTxnsOf(ctx, client, of)
		if err != nil {
			return err
		}
		// Skip producers that were active within the maximum transaction timeout, because their
		// transactions may have just started.
		open = slices.DeleteFunc(open, func(o txnOpen) bool {
			return clock.UnixMs(o.ActiveMs).Add(timeout) > p.Now
		})
		if open, err = withoutCoordinator(ctx, client, open); err != nil {
			return err
		}
		return printHanging(p, open)
	})
	cmd.Flags().VarP(flagvalue.Name(&topic), "topic", "t", "search only this topic")
	cmd.Flags().Var(flagvalue.Duration(&timeout, 0, 365*24*time.Hour), "max-transaction-timeout",
		"skip transactions whose producer was active within this time")
	return cmd
}

// withoutCoordinator returns the open transactions that are unknown to their coordinator.
func withoutCoordinator(
	ctx context.Context, client Admin, open []txnOpen,
) ([]txnOpen, error) {
	if len(open) == 0 {
		return nil, nil
	}
	var ids []int64
	for _, o := range open {
		ids = append(ids, o.ProducerID)
	}
	slices.Sort(ids)
	listed, err := client.ListTransactions(ctx, slices.Compact(ids), nil)
	if err == nil { // A transaction whose coordinator is away would seem to hang.
		err = client.coordinatorGap(ctx, transactionsTopic, "transactional IDs")
	}
	if err != nil || len(listed) == 0 {
		return open, err
	}
	described, err := client.DescribeTransactions(ctx, listed.TransactionalIDs()...)
	if err != nil {
		return nil, err
	}
	topicsByProducer := make(map[int64]kadm.TopicsSet, len(described))
	for _, d := range described {
		topicsByProducer[d.ProducerID] = d.Topics
	}
	return slices.DeleteFunc(open, func(o txnOpen) bool {
		return topicsByProducer[o.ProducerID].Lookup(o.Topic, o.Partition)
	}), nil
}

func printHanging(p *output.Printer, open []txnOpen) error {
	head := []string{"TOPIC", "PARTITION", "START OFFSET", "PRODUCER", "LAST ACTIVE"}
	return output.List(p, open, "there are no hanging transactions", head, func(o txnOpen) []string {
		return []string{
			output.Visible(&o.Topic, nil), fmt.Sprint(o.Partition), fmt.Sprint(o.StartOffset),
			fmt.Sprintf("%d, epoch %d", o.ProducerID, o.ProducerEpoch),
			output.Timestamp(clock.UnixMs(o.ActiveMs)),
		}
	})
}

// txnLocation identifies a hanging transaction by its partition and start offset, because it has no
// transactional ID.
type txnLocation struct {
	topic       string
	partition   int32
	startOffset int64
	flags       *pflag.FlagSet
}

func (a *txnLocation) register(flags *pflag.FlagSet) {
	a.flags = flags
	flags.StringVarP(&a.topic, "topic", "t", "",
		"topic of a hanging transaction to abort, instead of a transactional ID")
	flags.Int32VarP(&a.partition, "partition", "p", 0, "partition of the hanging transaction")
	flags.Int64Var(&a.startOffset, "start-offset", 0, "start offset of the hanging transaction")
}

// check requires either all three location flags or transactional IDs, but not both.
func (a *txnLocation) check(cmd *cobra.Command, args []string) error {
	given := 0
	for _, name := range []string{"topic", "partition", "start-offset"} {
		if a.flags.Changed(name) {
			given++
		}
	}
	if given == 3 && len(args) == 0 || given == 0 && len(args) > 0 {
		return nil
	}
	return usage.Errorf("%s requires either at least one TRANSACTIONAL-ID, or --topic, --partition "+
		"and --start-offset", cmd.CommandPath())
}

// abort writes the abort marker on behalf of the coordinator, as kafka-transactions.sh does.
func (a *txnLocation) abort(
	ctx context.Context, client Admin, p *output.Printer, dryRun bool,
) error {
	name := fmt.Sprintf("%s-%d", output.Visible(&a.topic, nil), a.partition)
	all, err := partitionsOf(ctx, client, a.topic)
	if err != nil {
		return err
	}
	if !all.Lookup(a.topic, a.partition) {
		return service.Errorf("there is no partition %s", name)
	}
	of := kadm.TopicsSet{a.topic: {a.partition: {}}}
	open, err := openTxnsOf(ctx, client, of)
	if err != nil {
		return err
	}
	at := slices.IndexFunc(open, func(o txnOpen) bool { return o.StartOffset == a.startOffset })
	if at < 0 {
		return service.Errorf("%s: no open transaction starts at offset %d", name, a.startOffset)
	}
	o := open[at]
	o.DryRun = dryRun
	if dryRun {
		return p.Result(o, "would abort: the transaction in %s that starts at offset %d\n%s", name,
			o.StartOffset, commonflag.NothingChanged)
	}
	resp, err := client.WriteTxnMarkers(ctx, kadm.TxnMarkers{
		ProducerID: o.ProducerID, ProducerEpoch: o.ProducerEpoch, Topics: of,
		// The coordinator epoch is unknown without an earlier marker. Use 0, the lowest valid epoch.
		CoordinatorEpoch: max(o.coordinatorEpoch, 0),
	})
	if err != nil {
		return err
	}
	for _, written := range resp.SortedPartitions() {
		if written.Err != nil {
			return fmt.Errorf("%s: %w", name, written.Err)
		}
	}
	return p.Result(o, "aborted: the transaction in %s that starts at offset %d", name, o.StartOffset)
}
