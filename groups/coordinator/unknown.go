package coordinator

import (
	"fmt"
	"maps"
	"slices"
)

// UnknownRecords has the keys of the records whose type a replay does not know. A shard must not
// serve without them. A later tombstone removes a key, so that a newer version can prepare a
// downgrade by deleting its state. The zero value is empty.
type UnknownRecords struct{ keys map[string]bool }

// Add notes a record. value is nil for a tombstone.
func (u *UnknownRecords) Add(key, value []byte) {
	if value == nil {
		delete(u.keys, string(key))
		return
	}
	if u.keys == nil {
		u.keys = map[string]bool{}
	}
	u.keys[string(key)] = true
}

// Err returns an error if any of the records is not deleted.
func (u *UnknownRecords) Err() error {
	if len(u.keys) == 0 {
		return nil
	}
	return fmt.Errorf("%d records have unknown types, such as the one with the key %.64q; start the "+
		"version that wrote them, or a newer one", len(u.keys), slices.Sorted(maps.Keys(u.keys))[0])
}
