package service

import (
	"fmt"
	"slices"
)

// Losses names the kinds of things that the deletion of topics destroys. A deletion cannot spare
// what has arrived since its preview, and a busy topic never has the same counts twice. So it is
// refused only for a loss of a kind that the preview did not have.
type Losses []string

// AddTopic adds a topic. A count is nil if it is unknown.
func (l *Losses) AddTopic(topic string, id [16]byte, records, pending *int64) {
	*l = append(*l, fmt.Sprintf("a new topic %s, with the ID %x", topic, id))
	l.addSome(records, "records in "+topic)
	l.addSome(pending, "pending records in "+topic)
}

// AddQueue adds a share group that uses a topic. unfinished is nil if it is unknown.
func (l *Losses) AddQueue(topic, group string, unfinished *int64) {
	queue := fmt.Sprintf("the queue %q in %s", group, topic)
	*l = append(*l, "the topic of "+queue)
	l.addSome(unfinished, "unfinished jobs of "+queue)
}

// AddUnknownQueues notes that a coordinator has not said which queues it has.
func (l *Losses) AddUnknownQueues() { *l = append(*l, "the jobs of queues that do not respond") }

func (l *Losses) addSome(count *int64, kind string) {
	if count == nil || *count > 0 {
		*l = append(*l, kind)
	}
}

// StaleError refuses a deletion that would destroy more than its preview has shown.
type StaleError struct{ loss string }

// Error names the loss.
func (e StaleError) Error() string {
	return "nothing was changed: the deletion would now also affect " + e.loss
}

// IsStale returns true.
func (StaleError) IsStale() bool { return true }

// Unshown returns a StaleError for the first loss that a preview has not shown.
func Unshown(losses, shown Losses) error {
	for _, kind := range losses {
		if !slices.Contains(shown, kind) {
			return StaleError{kind}
		}
	}
	return nil
}
