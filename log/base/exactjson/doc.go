// Package exactjson is encoding/json for values whose strings may hold any bytes, as the ids that
// Kafka clients choose do.
//
// encoding/json replaces each byte that is not valid UTF-8 with U+FFFD. This package writes such a
// byte as a lone surrogate escape, \udc80 to \udcff, and reads it back. The output is identical for
// valid strings, and encoding/json reads an escape as U+FFFD, which is what it would have written.
package exactjson
