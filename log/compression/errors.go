package compression

import (
	"errors"
	"fmt"
)

// ErrBomb means that the decompressed records exceed the limit, as in a decompression bomb.
var ErrBomb = errors.New("decompressed records exceed the limit")

// ErrBadCompression means that the compressed data is corrupt or the codec is unknown.
var ErrBadCompression = errors.New("records cannot be decompressed")

// bomb returns an ErrBomb that states the limit.
func bomb(limit int) error { return fmt.Errorf("%w of %d bytes", ErrBomb, limit) }

// badCompression returns an ErrBadCompression with the codec and the cause.
func badCompression(c Codec, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrBadCompression, c, fmt.Sprintf(format, args...))
}
