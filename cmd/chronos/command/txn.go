package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const txnHelp = `Inspect transactional IDs, and abort transactions that a producer has left open.

The command uses the standard Kafka protocol (--bootstrap). An open transaction blocks
read_committed consumers. The server aborts it when its timeout expires.`

// txnCommand holds the state that the subcommands of chronos txn share.
type txnCommand struct{ Kafka }

// NewTxn returns the chronos txn command.
func NewTxn(c clock.Clock) *cobra.Command {
	t := &txnCommand{NewKafka(c)}
	return usage.Parent("txn",
		"Inspect and abort transactions: list, describe, abort, find-hanging", txnHelp,
		t.newList(), t.newDescribe(), t.newAbort(), t.newFindHanging())
}

// txnListed is one entry in the output of chronos txn list.
type txnListed struct {
	TransactionalID string `json:"transactional_id"`
	State           string `json:"state"`
	ProducerID      int64  `json:"producer_id"`
}

func (t *txnCommand) newList() *cobra.Command {
	var states []string
	cmd := t.NewAdminCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the transactional IDs",
		Example: "  chronos txn list --state Ongoing",
		Args:    usage.NoArguments,
	}, func(ctx context.Context, client Admin, p *output.Printer, _ []string) error {
		if err := spell("state", states, "Empty", "Ongoing", "PrepareCommit", "PrepareAbort",
			"CompleteCommit", "CompleteAbort", "PrepareEpochFence", "Dead"); err != nil {
			return err
		}
		all, err := client.ListTransactions(ctx, nil, states)
		if err != nil {
			return err
		}
		var listed []txnListed
		for _, one := range all.Sorted() {
			listed = append(listed, txnListed{one.TxnID, one.State, one.ProducerID})
		}
		head := []string{"TRANSACTIONAL ID", "STATE", "PRODUCER ID"}
		const none = "there are no transactional IDs"
		gap := client.coordinatorGap(ctx, transactionsTopic, "transactional IDs")
		return output.PartialList(p, listed, gap, none, head, func(l txnListed) []string {
			return []string{output.NameCell(l.TransactionalID), l.State, fmt.Sprint(l.ProducerID)}
		})
	})
	cmd.Flags().StringSliceVar(&states, "state", nil, "only in this state: Empty, Ongoing, "+
		"PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort")
	return cmd
}

// txnDescribed is the JSON output of chronos txn describe for one transactional ID.
type txnDescribed struct {
	txnListed
	ProducerEpoch int16              `json:"producer_epoch"`
	TimeoutMs     int32              `json:"timeout_ms"`
	StartedMs     int64              `json:"started_ms"` // -1 before the first transaction
	Partitions    map[string][]int32 `json:"partitions"` // by topic
}

func (t *txnCommand) newDescribe() *cobra.Command {
	return t.NewAdminCommand(&cobra.Command{
		Use:     "describe TRANSACTIONAL-ID...",
		Short:   "Show the latest transaction of each transactional ID",
		Example: "  chronos txn describe billing-1",
		Args:    AtLeastOne("TRANSACTIONAL-ID"),
	}, func(ctx context.Context, client Admin, p *output.Printer, ids []string) error {
		all, err := client.DescribeTransactions(ctx, ids...)
		if err != nil {
			return err
		}
		var rejected []error
		for i, one := range all.Sorted() {
			if one.Err != nil {
				rejected = append(rejected, txnError(one.TxnID, one.Err))
				continue
			}
			if i > len(rejected) && !p.JSON {
				if err := p.Result(nil, ""); err != nil {
					return err
				}
			}
			if err := printTransaction(p, &one); err != nil {
				return err
			}
		}
		return errors.Join(rejected...)
	})
}

// printTransaction prints the state of one transactional ID.
func printTransaction(p *output.Printer, d *kadm.DescribedTransaction) error {
	if p.JSON {
		partitions := map[string][]int32{} // {} instead of null in JSON
		for _, topic := range d.Topics.Sorted() {
			partitions[topic.Topic] = topic.Partitions
		}
		return p.Object(txnDescribed{
			txnListed:     txnListed{d.TxnID, d.State, d.ProducerID},
			ProducerEpoch: d.ProducerEpoch, TimeoutMs: d.TimeoutMillis,
			StartedMs: d.StartTimestamp, Partitions: partitions,
		})
	}
	rows := [][]string{
		{"transactional id", output.Visible(&d.TxnID, nil)},
		{"state", d.State},
		{"producer", fmt.Sprintf("%d, epoch %d", d.ProducerID, d.ProducerEpoch)},
		{"timeout", flagvalue.ShortDuration(time.Duration(d.TimeoutMillis) * time.Millisecond)},
		{"started", output.Timestamp(clock.UnixMs(d.StartTimestamp))},
	}
	for _, topic := range d.Topics.Sorted() {
		rows = append(rows, []string{"partitions", fmt.Sprintf("%s %v", topic.Topic, topic.Partitions)})
	}
	return p.Table(rows)
}

// txnAborted is the JSON output of chronos txn abort for one transactional ID.
type txnAborted struct {
	Aborted string `json:"aborted"`
}

// txnToAbort is the JSON output of chronos txn abort --dry-run for one transactional ID.
type txnToAbort struct {
	DryRun bool `json:"dry_run"`
	txnListed
}

func (t *txnCommand) newAbort() *cobra.Command {
	var hanging txnLocation
	dryRun := false
	cmd := t.NewAdminCommand(&cobra.Command{
		Use:   "abort TRANSACTIONAL-ID...",
		Short: "Abort open transactions and fence their producers",
		Long: `Abort open transactions. Their producers are fenced, and get errors until they are
restarted. A transactional ID without an open transaction is left unchanged.

A transaction reported by find-hanging has no transactional ID. Identify it by its topic, partition
and start offset.`,
		Example: "  chronos txn abort billing-1\n" +
			"  chronos txn abort --topic orders --partition 0 --start-offset 17",
		Args: hanging.check,
	}, func(ctx context.Context, client Admin, p *output.Printer, ids []string) error {
		if len(ids) == 0 {
			return hanging.abort(ctx, client, p, dryRun)
		}
		all, err := client.DescribeTransactions(ctx, ids...)
		if err != nil {
			return err
		}
		var rejected []error
		for _, one := range all.Sorted() {
			name := output.Visible(&one.TxnID, nil)
			if one.Err != nil {
				err = txnError(one.TxnID, one.Err)
			} else if one.State != "Ongoing" {
				err = p.Result(nil, "no open transaction: %s", name)
			} else if dryRun {
				err = p.Result(txnToAbort{true, txnListed{one.TxnID, one.State, one.ProducerID}},
					"would abort: %s, open since %s", name, output.Timestamp(clock.UnixMs(one.StartTimestamp)))
			} else if err = abortTxn(ctx, client, &one); err == nil {
				err = p.Result(txnAborted{one.TxnID}, "aborted: %s", name)
			}
			if err != nil {
				rejected = append(rejected, err)
			}
		}
		if dryRun {
			rejected = append(rejected, commonflag.EndDryRun(p))
		}
		return errors.Join(rejected...)
	})
	hanging.register(cmd.Flags())
	commonflag.DryRun(cmd.Flags(), &dryRun)
	commonflag.AcceptYes(cmd.Flags())
	return cmd
}

// abortTxn sends InitProducerId for the transactional ID, as a restarted producer would. That
// aborts the open transaction and fences its producer.
func abortTxn(ctx context.Context, client Admin, d *kadm.DescribedTransaction) error {
	r := kmsg.NewPtrInitProducerIDRequest()
	r.TransactionalID, r.TransactionTimeoutMillis = &d.TxnID, d.TimeoutMillis
	resp, err := r.RequestWith(ctx, client.Raw)
	if err != nil {
		return err
	}
	// This code means that the outcome is durable and the markers are still being written.
	if resp.ErrorCode == kerr.ConcurrentTransactions.Code {
		return nil
	}
	return txnError(d.TxnID, kerr.ErrorForCode(resp.ErrorCode))
}

// txnError adds the transactional ID to a server error. It returns nil if err is nil.
func txnError(id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("transactional ID %s: %w", output.Visible(&id, nil), err)
}
