package share

import (
	"errors"
	"fmt"
)

// ErrNotShareGroup is GROUP_ID_NOT_FOUND: the group does not exist or is not a share group.
var ErrNotShareGroup = errors.New("there is no such share group")

// ErrOtherType wraps ErrNotShareGroup when a group of another type has the ID.
var ErrOtherType = fmt.Errorf("%w; the ID is in use", ErrNotShareGroup)

// errRecord is wrapped by all errors from decoding a stored record.
var errRecord = errors.New("corrupt share group record")
