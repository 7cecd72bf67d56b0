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
	awaitHelp = `The worker waits until chronos apply or chronos queue create has created the queue,
unless the topic exists and is empty, or is already the queue of another group. A new group then
gets the jobs that arrive, and has no backoff and no dead letters.`
)

const (
	// awaitPause is the time between two looks for a missing queue.
	awaitPause = 500 * time.Millisecond
	// graceLooks is how often a waiting worker finds the queue of another group before it joins. The
	// deployment that has created that queue may be about to create the worker's.
	graceLooks = 20
)

// queueWait is the state of a worker that looks for its queue.
type queueWait struct {
	client       service.Cluster
	group, topic string
	wasMissing   bool
	isHidden     bool // as of the last look
	othersSeen   int  // the looks since wasMissing that have found the queue of another group
}

// look reports whether the worker may join. The notice says what its new group lacks.
func (w *queueWait) look(ctx context.Context) (mayJoin bool, notice string, _ error) {
	const lacks = ", so its jobs have no backoff and no dead letters; use chronos apply or chronos " +
		"queue create"
	found, err := queue.Find(ctx, w.client, w.topic, w.group)
	if err != nil || found == queue.Present {
		return err == nil, "", err
	}
	isEmpty := !w.wasMissing && queue.StartIfEmpty(ctx, w.client, w.topic, w.group)
	w.isHidden = found == queue.Hidden
	if found != queue.OfOthers {
		w.wasMissing = true
		return isEmpty, w.topic + " is not a queue yet" + lacks, nil
	}
	notice = "group " + output.Visible(&w.group, nil) + " is new in queue " + w.topic + lacks +
		" with --group"
	if !w.wasMissing {
		return true, notice, nil
	}
	// Jobs may have arrived during the wait, and Kafka's default would skip them.
	w.othersSeen++
	mayJoin = w.othersSeen >= graceLooks && queue.StartAtEarliest(ctx, w.client, w.topic, w.group)
	return mayJoin, notice, nil
}

// remedy says how to end the wait.
func (w *queueWait) remedy(verb string) string {
	text := "create it with chronos apply or chronos queue create"
	if w.group != w.topic {
		text += " --group " + output.ShellWord(w.group)
	}
	text += ", or read the topic as it is with chronos share " + verb
	if w.isHidden {
		text += "; to recognize another group's queue, the worker needs DescribeConfigs on topic " +
			w.topic + " or Describe on that group"
	}
	return text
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
	wait := queueWait{client: client, group: group, topic: topic}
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
		mayJoin, notice, err := wait.look(ctx)
		cancel()
		if mayJoin && notice != "" {
			fmt.Fprintln(cmd.ErrOrStderr(), "chronos:", notice)
		}
		if mayJoin || service.IsAnswer(err) && !kerr.IsRetriable(err) {
			return true, nil // The worker explains a refusal.
		}
		cause := wait.remedy(cmd.Name())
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
