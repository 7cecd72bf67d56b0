package validator

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

func TestOnlyAStoredMessageIDMayHaveHalfOfASurrogatePair(t *testing.T) {
	for id, isRefused := range map[string]bool{`"a\ud83d"`: true, `"\ud83d\ude00\ufffd"`: false, `a\ud83d`: false} {
		builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		headers := []batch.Header{{Key: batch.HeaderMessageID, Value: []byte(id)}}
		appendErr := builder.Append(batch.RecordFields{Headers: headers})
		b, err := builder.Build(nil)
		var r batch.Reader
		if err := errors.Join(appendErr, err, r.Reset(b, 0)); err != nil {
			t.Fatal(err)
		}
		if _, err := r.WalkIDs(batch.ControlNames{}, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := MessageIDs(&r, 1); errors.As(err, new(*batch.ControlError)) != isRefused {
			t.Errorf("%s as a new ID: %v", id, err)
		}
		if err := EachStoredID(b, func([]byte) error { return nil }); err != nil {
			t.Errorf("%s as a stored ID: %v", id, err)
		}
	}
}
