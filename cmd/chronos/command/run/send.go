package run

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
	"github.com/chronosdb/chronosdb/timer/run"
)

const startHelp = `Start a run of a workflow, and print its ID.

If the queue already has a run with the same --id, the command says so, changes nothing and exits
with 0. It is therefore safe to repeat with that flag.

The server does not know which workflows exist. A run stalls if no worker has its workflow.`

const signalHelp = `Send a signal to a run, for a wait of its workflow to consume.

A signal may come before the wait, and even before the run's start. A signal for a misspelled ID is
therefore no error: it is kept for the queue's retention. A run that has ended refuses signals.

With --idempotency-key, the command is safe to repeat.`

// request is httpapi.RunRequest with the times as a user writes them.
type request struct {
	Op       run.Op          `json:"op"`
	ID       string          `json:"id"`
	Workflow string          `json:"workflow,omitempty"`
	Name     string          `json:"name,omitempty"`
	Data     json.RawMessage `json:"data,omitempty"`
	Key      string          `json:"idempotency_key,omitempty"`
	Reason   string          `json:"reason,omitempty"`
	Delay    string          `json:"delay,omitempty"`
	At       string          `json:"at,omitempty"`
}

// send returns a result for each request.
func (s *runCommand) send(
	ctx context.Context, queue string, all []request,
) ([]httpapi.RunResult, error) {
	var body bytes.Buffer // Escapes would make the data larger.
	if err := (&output.Printer{Out: &body}).Object(map[string]any{"requests": all}); err != nil {
		return nil, err
	}
	var a httpapi.RunResults
	err := s.Request(ctx, "POST", queuePath(queue, "runs"), remote.JSON(body.Bytes()), &a)
	if err == nil && len(a.Results) != len(all) {
		err = fmt.Errorf("the server has sent %d results for %d requests", len(a.Results), len(all))
	}
	return a.Results, err
}

// sendOne returns an error unless the request, or an earlier one, has had the effect.
func (s *runCommand) sendOne(
	ctx context.Context, queue string, r request,
) (httpapi.RunResult, error) {
	if err := checkTexts(r.ID, r.Workflow, r.Name, r.Key, r.Reason); err != nil {
		return httpapi.RunResult{}, err
	}
	results, err := s.send(ctx, queue, []request{r})
	if err != nil {
		return httpapi.RunResult{}, err
	}
	return results[0], refusal(r.Op, results[0])
}

// checkTexts refuses what JSON would silently change into another text.
func checkTexts(all ...string) error {
	for _, text := range all {
		if !utf8.ValidString(text) {
			return usage.Errorf("%.40q is not valid UTF-8", text)
		}
	}
	return nil
}

func refusal(op run.Op, r httpapi.RunResult) error {
	if r.Outcome == run.Done || r.Outcome == run.Duplicate {
		return nil
	}
	detail := cmp.Or(r.Detail, fmt.Sprintf("run %q has got the result %s", r.ID, r.Outcome))
	switch {
	case r.Outcome == run.Unknown:
		detail += "; chronos run list shows the runs"
	case r.Outcome == run.Ended && op == run.OpRetry:
		detail += "; only a stalled run can be retried"
	case r.Outcome == run.Ended && op != run.OpSignal:
		detail += ", and so has already ended"
	}
	return errors.New("cannot " + string(op) + ": " + output.Graphic(detail))
}

func addDataFlag(cmd *cobra.Command, what string) {
	cmd.Flags().String("data", "", what+" as JSON, or - to read it from standard input (default: null)")
}

func readData(cmd *cobra.Command) (data []byte, err error) {
	f := cmd.Flags().Lookup("data")
	if !f.Changed {
		return nil, nil
	}
	data = []byte(f.Value.String())
	if string(data) == "-" {
		data, err = remote.ReadValue(cmd.InOrStdin(), cmd.ErrOrStderr())
		if err != nil {
			return nil, err
		}
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if !jsontext.Value(data).IsValid() {
		return nil, usage.Errorf(`--data is not JSON; put a text in double quotes, as in --data '"a"'`)
	}
	return data, nil
}

func checkTimes(cmd *cobra.Command, r *request) error {
	switch hasDelay, hasTime := cmd.Flags().Changed("in"), cmd.Flags().Changed("at"); {
	case hasDelay && hasTime:
		return usage.Errorf("--in and --at cannot be used together; leave one of them out")
	case hasDelay:
		if _, err := timetext.ParseDelay(r.Delay); err != nil {
			return usage.Errorf("--in %v", err)
		}
	case hasTime:
		if _, err := httpapi.ParseTimestamp(r.At); err != nil {
			return usage.Errorf("--at: %v", err)
		}
	}
	return nil
}

// create sends a start or a signal. unique points to the field of r that makes it safe to repeat,
// and gets a random text if it is empty.
func (s *runCommand) create(
	cmd *cobra.Command, queue string, r *request, unique *string,
) (a httpapi.RunResult, err error) {
	r.Data, err = readData(cmd)
	if err != nil {
		return a, err
	}
	isRandom := *unique == ""
	if isRandom {
		*unique = rand.Text()
	}
	a, err = s.sendOne(cmd.Context(), queue, *r)
	if isRandom && a.Outcome == run.Duplicate { // This command has repeated its request.
		a.Outcome = run.Done
	}
	return a, err
}

func (s *runCommand) newStart() *cobra.Command {
	r := request{Op: run.OpStart}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use: "start QUEUE WORKFLOW", Short: "Start a run of a workflow", Long: startHelp,
		Example: `  chronos run start billing dunning --id invoice-7 --data '{"cents":900}'` + "\n" +
			"  chronos run start billing dunning --in 14d -o json | jq -r .id",
		Args: arguments("QUEUE", "WORKFLOW"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkTimes(cmd, &r); err != nil {
				return err
			}
			r.Workflow = args[1]
			switch a, err := s.create(cmd, args[0], &r, &r.ID); {
			case err != nil:
				return err
			case a.Outcome == run.Duplicate:
				return s.Printer(cmd).Result(a, "exists: %s; nothing was changed", visible(a.ID))
			default:
				return s.Printer(cmd).Result(a, "started: %s", visible(a.ID))
			}
		},
	})
	cmd.Flags().Var(flagvalue.Name(&r.ID), "id", "ID of the run (default: a random one)")
	addDataFlag(cmd, "the run's data")
	cmd.Flags().StringVar(&r.Delay, "in", "", "begin after this delay: 90s, 1h30m or PT15M")
	cmd.Flags().StringVar(&r.At, "at", "",
		"begin at this time: RFC 3339 with a zone or Unix milliseconds")
	commonflag.DueAsAt(cmd.Flags())
	return cmd
}

func (s *runCommand) newSignal() *cobra.Command {
	r := request{Op: run.OpSignal}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use: "signal QUEUE ID SIGNAL", Short: "Send a signal to a run", Long: signalHelp,
		Example: `  chronos run signal billing invoice-7 paid --data '{"cents":900}'` + "\n" +
			"  chronos run signal billing invoice-7 paid --idempotency-key payment-31",
		Args: arguments("QUEUE", "ID", "SIGNAL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.ID, r.Name = args[1], args[2]
			switch a, err := s.create(cmd, args[0], &r, &r.Key); {
			case err != nil:
				return err
			case a.Outcome == run.Duplicate:
				return s.Printer(cmd).Result(a, "already sent: %s to %s; nothing was changed",
					visible(r.Name), visible(a.ID))
			default:
				if a.Detail != "" {
					defer s.Printer(cmd).Warn(a.Detail)
				}
				return s.Printer(cmd).Result(a, "sent: %s to %s", visible(r.Name), visible(a.ID))
			}
		},
	})
	addDataFlag(cmd, "the signal's data")
	cmd.Flags().Var(flagvalue.Name(&r.Key), "idempotency-key",
		"the run gets only one signal with this name and key")
	return cmd
}
