package deadletter

import "github.com/chronosdb/chronosdb/log/batch"

// HeaderRedriveGroup names the only share group that gets a redriven record. It counts only in a
// batch that IsForOneShareGroup. Copy removes it, like all headers with its prefix.
const HeaderRedriveGroup = headerPrefix + "redrive.group"

// IsForOtherGroup says whether a share group has to skip a record of the batch.
func IsForOtherGroup(b batch.Batch, r batch.Record, group string) (isForOther bool) {
	if !b.IsForOneShareGroup() {
		return false
	}
	_ = r.EachHeader(func(name, value []byte) bool { // The headers of a stored record are valid.
		isForOther = string(name) == HeaderRedriveGroup && string(value) != group
		return !isForOther
	})
	return isForOther
}
