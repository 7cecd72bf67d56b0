package queue

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/queues/pull"
)

func TestListHelpSaysHowLongAnHTTPWorkerCounts(t *testing.T) {
	want := fmt.Sprintf("%.0f seconds after its last request", pull.ActiveFor.Seconds())
	if !strings.Contains(queueListHelp, want) {
		t.Errorf("want %q in\n%s", want, queueListHelp)
	}
}
