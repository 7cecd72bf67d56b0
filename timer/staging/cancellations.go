package staging

import "github.com/chronosdb/chronosdb/log/batch"

// EachCancellation calls fn with the ID and the append time of each cancellation that a producer
// has sent outside a transaction, and that b stores. A duplicate is stored without its ID. b is any
// batch of the staging log whose CRC was checked.
func EachCancellation(b batch.Batch, fn func(id []byte, appended UnixMs)) error {
	if b.Kind() != batch.KindStaged || b.IsTransactional() {
		return nil
	}
	for w := Walk(b); ; {
		e, d, ok, err := w.Next()
		if err != nil || !ok {
			return err
		}
		if d.Action != ActionCancel {
			continue
		}
		rec, _, err := batch.ParseRecord(b[e.At : e.At+e.Length])
		if err != nil {
			return err
		}
		// A declaration that ends its recurring record has the same action, but lacks the header.
		c, _, invalid := batch.ParseControl(rec, batch.ControlNames{NoMessageIDs: true})
		if invalid == nil && c.Cancel != nil {
			fn(c.Cancel, d.Appended)
		}
	}
}
