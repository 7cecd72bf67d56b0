package command

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const txnHelp = `See transactional ids, and abort what a producer has left open.

It asks through Kafka (--bootstrap), as any Kafka client could. A transaction that is open holds up
those who read committed records only; the server aborts it when its timeout is over.`

// txnCommand are the commands about transactions.
type txnCommand struct{ kafkaCommand }

// NewTxn builds the commands that see and abort transactions.
func NewTxn(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "See and abort transactions: list, describe, abort, find-hanging",
		Long:  txnHelp,
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	t := &txnCommand{newKafkaCommand(c)}
	cmd.AddCommand(t.newList(), t.newDescribe(), t.newAbort(), t.newFindHanging())
	return cmd
}

// someTxns wants transactional ids.
func someTxns(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return nil
	}
	return usage.Errorf("%s wants a TRANSACTIONAL-ID, or several", cmd.CommandPath())
}

// txnListed is one transactional id of a list.
type txnListed struct {
	TransactionalID string `json:"transactional_id"`
	State           string `json:"state"`
	ProducerID      int64  `json:"producer_id"`
}

func (t *txnCommand) newList() *cobra.Command {
	var states []string
	cmd := t.newAsking(&cobra.Command{
		Use:     "list",
		Short:   "List the transactional ids",
		Example: "  chronos txn list --state Ongoing",
		Args:    usage.NoArguments,
	}, func(ctx context.Context, client kafkaClient, p *output.Printer, _ []string) error {
		all, err := client.ListTransactions(ctx, nil, states)
		if err != nil {
			return err
		}
		rows := [][]string{{"TRANSACTIONAL ID", "STATE", "PRODUCER ID"}}
		for _, one := range all.Sorted() {
			if p.JSON {
				if err := p.Object(txnListed{one.TxnID, one.State, one.ProducerID}); err != nil {
					return err
				}
			}
			id := strconv.FormatInt(one.ProducerID, 10)
			rows = append(rows, []string{output.NameCell(one.TxnID), one.State, id})
		}
		switch {
		case p.JSON:
			return nil
		case len(rows) == 1:
			return p.Sentence(nil, "there is no transactional id")
		default:
			return p.Table(rows)
		}
	})
	cmd.Flags().StringSliceVar(&states, "state", nil, "only in this state: Empty, Ongoing, "+
		"PrepareCommit, PrepareAbort, CompleteCommit or CompleteAbort")
	return cmd
}

// txnDescribed is what describe shows of one transactional id.
type txnDescribed struct {
	txnListed
	ProducerEpoch int16              `json:"producer_epoch"`
	TimeoutMs     int32              `json:"timeout_ms"`
	StartedMs     int64              `json:"started_ms"` // -1 before the first transaction
	Partitions    map[string][]int32 `json:"partitions"` // by topic
}

func (t *txnCommand) newDescribe() *cobra.Command {
	return t.newAsking(&cobra.Command{
		Use:     "describe TRANSACTIONAL-ID...",
		Short:   "Show the last transaction of transactional ids",
		Example: "  chronos txn describe billing-1",
		Args:    someTxns,
	}, func(ctx context.Context, client kafkaClient, p *output.Printer, ids []string) error {
		all, err := client.DescribeTransactions(ctx, ids...)
		if err != nil {
			return err
		}
		var refused []error
		for i, one := range all.Sorted() {
			if one.Err != nil {
				refused = append(refused, txnRefusal(one.TxnID, one.Err))
				continue
			}
			if i > len(refused) && !p.JSON {
				if err := p.Sentence(nil, ""); err != nil {
					return err
				}
			}
			if err := printTransaction(p, &one); err != nil {
				return err
			}
		}
		return errors.Join(refused...)
	})
}

// printTransaction prints everything about one transactional id.
func printTransaction(p *output.Printer, d *kadm.DescribedTransaction) error {
	if p.JSON {
		partitions := map[string][]int32{} // no null in JSON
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
		{"started", output.Moment(clock.UnixMs(d.StartTimestamp))},
	}
	for _, topic := range d.Topics.Sorted() {
		rows = append(rows, []string{"partitions", fmt.Sprintf("%s %v", topic.Topic, topic.Partitions)})
	}
	return p.Table(rows)
}

// txnAborted is how abort answers for one transactional id.
type txnAborted struct {
	Aborted string `json:"aborted"`
}

func (t *txnCommand) newAbort() *cobra.Command {
	var hanging txnPlace
	cmd := t.newAsking(&cobra.Command{
		Use:   "abort TRANSACTIONAL-ID...",
		Short: "Abort open transactions; their producers can do nothing more",
		Long: `Abort open transactions. Their producers are fenced: they get errors until they are started
again. Where no transaction is open nothing happens.

What find-hanging finds has no transactional id: name it by topic, partition and start offset.`,
		Example: "  chronos txn abort billing-1\n" +
			"  chronos txn abort --topic orders --partition 0 --start-offset 17",
		Args: hanging.check,
	}, func(ctx context.Context, client kafkaClient, p *output.Printer, ids []string) error {
		if len(ids) == 0 {
			return hanging.abort(ctx, client, p)
		}
		all, err := client.DescribeTransactions(ctx, ids...)
		if err != nil {
			return err
		}
		var refused []error
		for _, one := range all.Sorted() {
			name := output.Visible(&one.TxnID, nil)
			if one.Err != nil {
				err = txnRefusal(one.TxnID, one.Err)
			} else if one.State != "Ongoing" {
				err = p.Sentence(nil, "nothing is open: %s", name)
			} else if err = abortTxn(ctx, client, &one); err == nil {
				err = p.Sentence(txnAborted{one.TxnID}, "aborted: %s", name)
			}
			if err != nil {
				refused = append(refused, err)
			}
		}
		return errors.Join(refused...)
	})
	hanging.register(cmd.Flags())
	return cmd
}

// abortTxn claims the transactional id, as the producer's next start would.
func abortTxn(ctx context.Context, client kafkaClient, d *kadm.DescribedTransaction) error {
	r := kmsg.NewPtrInitProducerIDRequest()
	r.TransactionalID, r.TransactionTimeoutMillis = &d.TxnID, d.TimeoutMillis
	answer, err := r.RequestWith(ctx, client.kgo)
	if err != nil {
		return err
	}
	// The decision is durable, and only its markers are on their way.
	if answer.ErrorCode == kerr.ConcurrentTransactions.Code {
		return nil
	}
	return txnRefusal(d.TxnID, kerr.ErrorForCode(answer.ErrorCode))
}

// txnRefusal says which transactional id a server's refusal is about.
func txnRefusal(id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("transactional id %s: %w", output.Visible(&id, nil), err)
}
