package deadletter

import "github.com/chronosdb/chronosdb/log/batch"

// HeaderRedriveGroup names the only share group that receives a record redriven from a dead-letter
// topic. It applies only in a batch for which IsForOneShareGroup is true. Copy removes it, like all
// headers with its prefix.
const HeaderRedriveGroup = headerPrefix + "redrive.group"

// IsForOtherGroup reports whether group must skip r because it was redriven for another group.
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
