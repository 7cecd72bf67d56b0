package share

import (
	"errors"
	"fmt"
)

// ErrNotShareGroup is GROUP_ID_NOT_FOUND: no group has the id, or one of another type.
var ErrNotShareGroup = errors.New("there is no such share group")

// ErrOtherType is the second of those.
var ErrOtherType = fmt.Errorf("%w, and the id is taken", ErrNotShareGroup)

// errRecord is wrapped by everything that is wrong with a stored record.
var errRecord = errors.New("bad record of a share group")
