package security

import (
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// modeNotes explains the authorization modes in which ACLs do not restrict a client.
var modeNotes = map[string]string{
	"off":   " (everything is allowed)",
	"audit": " (denials are only logged, except for changes of users and ACLs)",
}

func (c *command) newWhoami() *cobra.Command {
	return c.NewHTTPCommand(&cobra.Command{
		Use:     "whoami",
		Short:   "Show the principal and the groups that the server sees for your credentials",
		Example: "  chronos whoami\n  chronos whoami --profile billing",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var s httpapi.Session
			if err := c.Client().Call(cmd.Context(), "GET", "/v1/session", nil, &s); err != nil {
				return err
			}
			principal := visible(s.Principal)
			if s.IsSuperUser {
				principal += " (super user)"
			}
			for _, group := range s.Groups {
				principal += "\ngroup          " + visible(group)
			}
			return c.Printer(cmd).Result(s, "principal      %s\nauthorization  %s%s", principal,
				visible(s.Authorization), modeNotes[s.Authorization])
		},
	})
}
