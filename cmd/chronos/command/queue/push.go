package queue

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker/push"
)

const pushHelp = `Join a share group, and post each record of its topics to an HTTP endpoint.

The record's value is the body of the request. The headers Chronos-Job-Topic, -Partition, -Offset,
-Key and -Delivery describe the job, and a record header such as tenant is in
Chronos-Job-Header-Tenant. Webhook-Id is the same in all attempts of a job. The status of the
response determines how the record is acknowledged:

  2xx        accepted: the job is finished
  3xx, 5xx   released: the record is redelivered after the group's backoff and any Retry-After,
             up to its delivery limit; redirects are never followed
  some 4xx   released too: 401, 403, 404, 405, 407, 408, 409, 423, 425 and 429
  other 4xx  rejected: the record goes to the dead-letter topic if there is one

A timeout or a connection error also releases the record. The worker sends the status and both ends
of the response to the broker, as the reason for a failure. A response other than 2xx with the header
Chronos-Defer: SECONDS puts the job off, and uses no attempt.

If the worker cannot connect, or if several different jobs in a row are released, it takes the
endpoint for down. Until a job succeeds, it then puts failing jobs off without using their attempts.
After 30 s, some failures count again, so that jobs which always fail reach the dead letters.

With --secret-file, requests are signed in the Standard Webhooks format. Each line of the file has a
secret: whsec_ followed by at least 24 bytes in base64.

On a signal, the worker lets the requests finish and leaves the group. A second signal cancels them.

` + newGroupHelp

// The defaults of chronos share push.
const pushConcurrency, pushTimeout, pushContentType = 16, 30 * time.Second, "application/json"

// pushFlags holds the flags of chronos share push.
type pushFlags struct {
	workerFlags
	url, contentType               string
	secretFile, headerFile, caFile string
	finalStatuses                  []int
}

func (s *shareCommand) newPush() *cobra.Command {
	flags := pushFlags{contentType: pushContentType}
	flags.concurrency, flags.timeout = pushConcurrency, pushTimeout
	var options push.Options
	cmd := &cobra.Command{
		Use:   "push GROUP TOPIC... --url URL",
		Short: "Post each record to an HTTP endpoint, as a member of a share group",
		Long:  pushHelp,
		Example: "  chronos share push hooks orders --url http://127.0.0.1:3000/orders\n" +
			"  chronos share push hooks orders --url https://example.com/hooks --secret-file hooks.secret",
		Args: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) < 2 || !cmd.Flags().Changed("url") {
				return usage.Errorf("%s requires GROUP TOPIC --url URL", cmd.CommandPath())
			}
			options, err = flags.options()
			return cmp.Or(flags.check(cmd, args), err)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			options.Group, options.Clock = args[0], s.Clock
			endpoint := push.NewEndpoint(options)
			defer endpoint.Close()
			return s.runWorker(cmd, &flags.workerFlags, args, endpoint.Handle)
		},
	}
	cmd.Flags().SortFlags = false
	s.AddBootstrapFlags(cmd, &s.Bootstrap)
	// The URL is checked later, because the error for an invalid flag would quote a password in it.
	cmd.Flags().StringVar(&flags.url, "url", "", "the endpoint, an http or https `URL`")
	flags.register(cmd, time.Millisecond,
		"cancel a request that takes longer, and count a failed attempt (default: the queue's, or 30s)")
	contentType := flagvalue.Text(&flags.contentType, "type")
	contentType.Parse = push.ParseContentType
	cmd.Flags().Var(contentType, "content-type", "the Content-Type of the requests")
	cmd.Flags().Var(flagvalue.Text(&flags.secretFile, "file"), "secret-file",
		"sign the requests with each secret in this file")
	cmd.Flags().Var(flagvalue.Text(&flags.headerFile, "file"), "header-file",
		"add the headers in this file, which has lines such as Authorization: Bearer TOKEN")
	cmd.Flags().Var(flagvalue.Text(&flags.caFile, "file"), "ca-file",
		"verify the endpoint with the CA certificates in this PEM file, instead of the system's")
	cmd.Flags().Var(&flagvalue.Value[[]int]{
		Target: &flags.finalStatuses, Kind: "list", Parse: push.ParseStatuses,
		Format: func(statuses []int) string { return strings.Trim(fmt.Sprint(statuses), "[]") },
	}, "final-statuses", "reject a job for these statuses only, such as 400,410 or 4xx or none")
	cmd.Flags().BoolVar(&flags.hasNoBrake, "no-brake", false,
		"never take the endpoint for down: every failure counts, and the worker does not pause")
	return commonflag.TopicArgument(cmd, 1)
}

// options checks the URL and reads the files.
func (f *pushFlags) options() (o push.Options, err error) {
	o.ContentType, o.Concurrency, o.FinalStatuses = f.contentType, int(f.concurrency), f.finalStatuses
	o.URL, err = push.ParseURL(f.url)
	if err != nil {
		return o, usage.Errorf("--url: %v", err)
	}
	if f.caFile != "" && o.URL.Scheme != "https" {
		return o, usage.Errorf("--ca-file has no effect on an http URL; use https")
	}
	if strings.HasPrefix(f.secretFile, "whsec_") && !isFile(f.secretFile) {
		return o, usage.Errorf("--secret-file takes the name of a file, not the secret itself")
	}
	if strings.Contains(f.headerFile, ":") && !isFile(f.headerFile) {
		return o, usage.Errorf("--header-file takes the name of a file, not the header itself")
	}
	return o, cmp.Or(
		parseFile("--secret-file", f.secretFile, push.ParseSecrets, &o.Secrets),
		parseFile("--header-file", f.headerFile, push.ParseHeaders, &o.Header),
		parseFile("--ca-file", f.caFile, push.ParseCAs, &o.RootCAs))
}

func isFile(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// parseFile sets *value from the file that a flag names, if the flag was given.
func parseFile[T any](flag, path string, parse func([]byte) (T, error), value *T) error {
	if path == "" {
		return nil
	}
	text, err := profile.ReadTextFile(path)
	if err != nil {
		return usage.Errorf("%s: %v", flag, err)
	}
	*value, err = parse(text)
	if err != nil {
		return usage.Errorf("%s %s: %v", flag, path, err)
	}
	return nil
}
