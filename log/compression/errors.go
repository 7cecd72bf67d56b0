package compression

import (
	"errors"
	"fmt"
)

// ErrBomb: the records inflate to more than the limit.
var ErrBomb = errors.New("records inflate beyond the limit")

// ErrBadCompression: the compressed bytes cannot be inflated.
var ErrBadCompression = errors.New("records cannot be decompressed")

// bomb is the refusal of what inflates beyond limit bytes.
func bomb(limit int) error { return fmt.Errorf("%w of %d bytes", ErrBomb, limit) }

// badCompression wraps what a codec complains about.
func badCompression(c Codec, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrBadCompression, c, fmt.Sprintf(format, args...))
}
