// Package sharejob implements the subcommands of chronos share and chronos queue that inspect and
// control jobs: jobs, job, retry, drop, purge, pause and resume. They use the HTTP API.
package sharejob
