// Package schedule implements chronos schedule, which manages the pending records (scheduled but
// not yet delivered) of a running server. Its subcommands are put, list, get, count, history,
// cancel, move, now, trigger, pause and resume.
//
// The put command sends a record over the Kafka protocol, and all others use the HTTP API. The
// cancel, move and now commands apply to a single record or, page by page, to a selection of
// records. The package imports remote, output, flagvalue, usage and defaults, and the response
// types from httpapi.
package schedule
