package schedule

import (
	"encoding/base64"
	"fmt"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const triggerHelp = `Deliver an extra run of a recurring record now, even if the record is paused.

The record's timetable and count do not change. The run has the record's key, value and headers, and
a queue applies the record's overlap policy to it. With --message-id, repeating the command after an
error delivers at most one run.

The command exits with code 1 if the topic has no recurring record with the ID.`

const pauseHelp = `Pause the deliveries of a topic, or with --id of one recurring record.

The due records of a paused topic wait, and are delivered when it is resumed. A paused recurring
record skips its runs, and stays paused if it is declared again. With --id, the command exits with
code 1 if the topic has no recurring record with that ID.`

const resumeHelp = `Resume the deliveries of a paused topic, or with --id of one recurring record.

A topic delivers its overdue records at once. A recurring record continues with its next regular
run, and does not make up for the runs that it has skipped. With --id, the command exits with code 1
if the topic has no recurring record with that ID.`

// nowHelp names trigger, because users try now first.
const nowHelp = `Deliver pending records now.

On a recurring record, this uses up the next run. chronos schedule trigger delivers an extra run
instead, and leaves the timetable alone.`

func (s *scheduleCommand) newTrigger() *cobra.Command {
	var id, messageID string
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "trigger TOPIC --id ID",
		Short:   "Deliver an extra run of a recurring record, and leave its timetable alone",
		Long:    triggerHelp,
		Example: "  chronos schedule trigger --topic reports --id monthly",
		Args:    usage.ExactlyOne("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			body := map[string]any{}
			if cmd.Flags().Changed("message-id") {
				body["idempotency_key"] = messageID
			}
			resp, err := s.callByID(cmd, "trigger", args[0], id, body)
			switch {
			case err != nil:
				return err
			case resp.Duplicate:
				return s.Printer(cmd).Result(resp, "no further run: the topic already has this message ID")
			}
			return s.Printer(cmd).Result(resp, "triggered an extra run of %s", output.Visible(&id, nil))
		},
	})
	cmd.Flags().StringVar(&id, "id", "", "the schedule ID of the recurring record")
	cmd.Flags().StringVar(&messageID, "message-id", "",
		"message ID, used to deduplicate retries of this command")
	return commonflag.TopicArgument(cmd, 0)
}

// pauseRecord pauses or resumes the recurring record with a schedule ID.
func (s *scheduleCommand) pauseRecord(cmd *cobra.Command, verb, topic, id string) error {
	resp, err := s.callByID(cmd, verb, topic, id, map[string]any{})
	p, name := s.Printer(cmd), output.Visible(&id, nil)
	switch {
	case err != nil:
		return err
	case verb == "pause":
		return p.Result(resp, "%s is paused; it skips its runs until you resume it", name)
	case resp.DueMs == 0:
		return p.Result(resp, "%s is resumed", name)
	}
	return p.Result(resp, "%s is resumed; its next run is due %s", name, output.Timestamp(resp.DueMs))
}

// callByID sends a command for one recurring record. A command that had no effect is an error, so
// that a script notices a wrong ID.
func (s *scheduleCommand) callByID(
	cmd *cobra.Command, verb, topic, id string, body map[string]any,
) (resp httpapi.CommandResponse, _ error) {
	body["topic"] = topic
	switch {
	case id == "":
		return resp, usage.Errorf("--id must be the schedule ID of a recurring record")
	case utf8.ValidString(id):
		body["id"] = id
	default:
		body["id_base64"] = base64.StdEncoding.EncodeToString([]byte(id))
	}
	err := s.Client().Call(cmd.Context(), "POST", "/v1/schedules/"+verb, body, &resp)
	if err == nil && !resp.Done {
		err = fmt.Errorf("cannot %s %s: %s%s", verb, output.Visible(&id, nil), resp.Reason,
			output.NoteLine(resp.Note))
	}
	return resp, err
}
