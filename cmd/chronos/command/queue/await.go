package queue

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
)

// newGroupHelp ends the help of the workers of chronos share, and awaitHelp replaces it for queues.
const (
	newGroupHelp = `A new group starts at the end of the topic, unless you set share.auto.offset.reset=earliest with
chronos share config.`
	awaitHelp = `The worker waits until chronos apply or chronos queue create has created the queue
for its group.`
)

// awaitPause is the time between two looks for a missing queue.
const awaitPause = 500 * time.Millisecond

// awaitRemedy says how to end the wait.
func awaitRemedy(group, topic, verb string) string {
	text := "create it with chronos apply or chronos queue create " + topic
	if group != topic {
		text += " --group " + output.ShellWord(group)
	}
	return text + ", or read the topic as it is with chronos share " + verb
}

// awaitQueue waits until a queue exists, because a worker that joined earlier would skip its jobs
// and ignore its limits. It returns false after a signal.
func (s *shareCommand) awaitQueue(
	cmd *cobra.Command, group, topic string, signals <-chan os.Signal,
) (mayJoin bool, _ error) {
	client, err := s.Bootstrap.Connect("chronos-share-" + cmd.Name())
	if err != nil {
		return false, err
	}
	defer client.Close()
	pause := s.Clock.NewTimer(awaitPause)
	defer pause.Stop()
	for isFirst, said := true, ""; ; isFirst = false {
		ctx, cancel := context.WithTimeout(cmd.Context(), command.Timeout)
		if isFirst {
			if _, err := service.Metadata(ctx, client.Coordinator(group)); err != nil {
				cancel()
				return false, err
			}
		}
		exists, err := queue.Exists(ctx, client, topic, group)
		cancel()
		if exists || service.IsAnswer(err) && !kerr.IsRetriable(err) {
			return true, nil // The worker explains a refusal.
		}
		cause := awaitRemedy(group, topic, cmd.Name())
		if err != nil {
			cause = err.Error()
		}
		if cause != said {
			fmt.Fprintf(cmd.ErrOrStderr(), "chronos: waiting for queue %s: %s\n", topic, cause)
		}
		said = cause
		pause.Reset(awaitPause)
		select {
		case <-pause.C():
		case <-signals:
			return false, nil
		case <-cmd.Context().Done():
			return false, nil
		}
	}
}
