package oracle

import "errors"

// Each error identifies one violated rule.
var (
	ErrLost           = errors.New("lost after it was acknowledged or read")
	ErrTwice          = errors.New("duplicate record")
	ErrEarly          = errors.New("delivered before it was due")
	ErrLate           = errors.New("due but not delivered although the server was idle")
	ErrChanged        = errors.New("the record at an offset changed")
	ErrNotDense       = errors.New("offsets have a gap or overlap")
	ErrWentBack       = errors.New("a monotonic value went backward")
	ErrOrder          = errors.New("out of producer order")
	ErrHole           = errors.New("a batch survived although earlier records of its producer did not")
	ErrDueOrder       = errors.New("delivered out of due order")
	ErrResponse       = errors.New("wrong response")
	ErrPhantom        = errors.New("read but never accepted")
	ErrContent        = errors.New("content differs from the produced record")
	ErrBadBatch       = errors.New("truncated or corrupt batch")
	ErrPosition       = errors.New("malformed or duplicate position")
	ErrValueNotUnique = errors.New("test bug: the record value is not unique")
)
