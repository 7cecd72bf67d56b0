package security

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const quotaHelp = `Manage Kafka's quotas, and the limits of users. Each broker enforces them
separately, except --max-partitions.

A quota belongs to an entity: a user, a client ID, both, or an IP address. A default applies to each
user, client ID or address that has no quota of its own.`

// quotaKind connects a flag with Kafka's name of a quota.
type quotaKind struct {
	flag, key, usage string
	isBytes          bool
}

var quotaKinds = []quotaKind{
	{"produce-rate", metadata.QuotaProduced, "produced `bytes` per second, such as 10MB", true},
	{"fetch-rate", metadata.QuotaFetched, "fetched `bytes` per second", true},
	{"request-percent", metadata.QuotaRequestPercentage, "`percent` of one processor", false},
	{"mutation-rate", metadata.QuotaMutations, "created or deleted `partitions` per second", false},
	{"connection-rate", metadata.QuotaConnections, "new `connections` per second of an IP", false},
	{"max-partitions", metadata.QuotaPartitions, "`partitions` that a user may create", false},
	{
		"max-share-sessions", metadata.QuotaShareSessions, "a user's share `sessions` at each broker",
		false,
	},
	{
		"max-coordinator-memory", metadata.QuotaCoordinatorMemory,
		"`bytes` of a user's groups and transactional IDs at each broker", true,
	},
}

// quotaMax is the largest quota that Kafka's floating-point values represent exactly.
const quotaMax = 1 << 53

func (k quotaKind) parse(text string) (float64, error) {
	if k.isBytes {
		var n int64
		err := flagvalue.Size(&n, 1, quotaMax).Set(strings.TrimSuffix(text, "/s"))
		return float64(n), err
	}
	value, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(value) || value <= 0 || value > quotaMax {
		return 0, errors.New("want a number greater than 0")
	}
	return value, nil
}

func (k quotaKind) format(value float64) string {
	if k.isBytes && math.Mod(value, 1e6) == 0 { // FormatSize would show 16MB as 15625KiB.
		return fmt.Sprintf("%.0fMB", value/1e6)
	}
	if k.isBytes && value <= quotaMax {
		return flagvalue.FormatSize(int64(value))
	}
	return strconv.FormatFloat(value, 'f', -1, 64)
}

var entityTypes = [...]string{metadata.QuotaUser, metadata.QuotaClientID, metadata.QuotaIP}

// entityFlags holds the flags that select the entity of a quota.
type entityFlags [len(entityTypes)]struct {
	name      string
	isDefault bool
}

func (f *entityFlags) register(flags *pflag.FlagSet) {
	for i, noun := range [len(entityTypes)]string{"user", "client ID", "IP address"} {
		flags.Var(flagvalue.Name(&f[i].name), entityTypes[i], "the "+noun)
		flags.BoolVar(&f[i].isDefault, "default-"+entityTypes[i], false,
			"each "+noun+" without a quota of its own")
	}
}

// entity returns the selected names by entity type, with nil for a default.
func (f *entityFlags) entity() (_ map[string]*string, err error) {
	entity := map[string]*string{}
	for i, kind := range entityTypes {
		switch name := f[i].name; {
		case name != "" && f[i].isDefault:
			return nil, usage.Errorf("--%s and --default-%[1]s cannot be used together", kind)
		case f[i].isDefault:
			entity[kind] = nil
		case name != "" && kind == metadata.QuotaUser:
			name, err = accounts.ParseUser(name)
			entity[kind] = &name
		case name != "":
			entity[kind] = &name
		}
	}
	if len(entity) == 0 {
		return nil, usage.Errorf("name the entity of the quota with --user, --client-id, --ip, or " +
			"a flag such as --default-user")
	}
	return entity, err
}

// entityQuotas is the JSON output of the quota commands. It uses Kafka's names.
type entityQuotas struct {
	DryRun bool               `json:"dry_run,omitempty"`
	Entity map[string]*string `json:"entity"`
	Quotas map[string]float64 `json:"quotas"`
}

func (q entityQuotas) name() string {
	var words []string
	for _, kind := range entityTypes {
		if name, ok := q.Entity[kind]; name != nil {
			words = append(words, kind+" "+visible(*name))
		} else if ok {
			words = append(words, "default "+kind)
		}
	}
	return strings.Join(words, ", ")
}

func (q entityQuotas) values() string {
	var words []string
	for _, k := range quotaKinds {
		if value, ok := q.Quotas[k.key]; ok {
			words = append(words, k.flag+" "+k.format(value))
		}
	}
	return strings.Join(words, ", ")
}

func (q entityQuotas) check() error {
	_, isIP := q.Entity[metadata.QuotaIP]
	_, isUser := q.Entity[metadata.QuotaUser]
	for key := range q.Quotas {
		if metadata.IsUserLimit(key) && (!isUser || len(q.Entity) > 1) {
			return usage.Errorf("--%s is only for --user or --default-user",
				strings.ReplaceAll(key, "_", "-"))
		}
		if isIP != (key == metadata.QuotaConnections) {
			return usage.Errorf("--connection-rate is for IP addresses, and the other quotas are for " +
				"users and client IDs")
		}
	}
	if len(q.Quotas) == 0 {
		return usage.Errorf("chronos quota set requires a quota, such as --produce-rate 10MB")
	}
	return nil
}

func (q entityQuotas) row() []string { return []string{q.name(), q.values()} }

func (c *command) newQuotaSet() *cobra.Command {
	var flags entityFlags
	q := entityQuotas{Quotas: map[string]float64{}}
	cmd := c.newAdminCommand(&cobra.Command{
		Use:   "set",
		Short: "Set quotas; the entity's other quotas stay",
		Example: "  chronos quota set --user billing --produce-rate 10MB --fetch-rate 20MB\n" +
			"  chronos quota set --default-user --max-partitions 500\n" +
			"  chronos quota set --default-ip --connection-rate 100",
		Args: func(cmd *cobra.Command, args []string) (err error) {
			q.Entity, err = flags.entity()
			return cmp.Or(usage.NoArguments(cmd, args), err, q.check())
		},
	}, func(cmd *cobra.Command, a admin, _ []string) error {
		if err := a.alterQuotas(cmd.Context(), q, false); err != nil {
			return err
		}
		return c.Printer(cmd).Result(q, "set for %s: %s", q.name(), q.values())
	})
	flags.register(cmd.Flags())
	for _, k := range quotaKinds {
		cmd.Flags().Func(k.flag, k.usage, func(text string) (err error) {
			q.Quotas[k.key], err = k.parse(text)
			return err
		})
	}
	return cmd
}

func (c *command) newQuotaList() *cobra.Command {
	return c.newAdminCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the quotas",
		Example: "  chronos quota list",
		Args:    usage.NoArguments,
	}, func(cmd *cobra.Command, a admin, _ []string) error {
		all, err := a.describeQuotas(cmd.Context(), nil)
		if err != nil {
			return err
		}
		slices.SortFunc(all, func(a, b entityQuotas) int { return cmp.Compare(a.name(), b.name()) })
		return output.List(c.Printer(cmd), all, "there are no quotas; set one with chronos quota set",
			[]string{"ENTITY", "QUOTAS"}, entityQuotas.row)
	})
}

func (c *command) newQuotaDelete() *cobra.Command {
	var flags entityFlags
	cmd := c.newAdminCommand(&cobra.Command{
		Use:   "delete [QUOTA...]",
		Short: "Delete the named quotas of one entity, or all its quotas",
		Example: "  chronos quota delete --user billing fetch-rate\n" +
			"  chronos quota delete --default-ip",
	}, func(cmd *cobra.Command, a admin, args []string) error {
		entity, entityErr := flags.entity()
		keys, err := quotaKeys(args)
		if err := cmp.Or(entityErr, err); err != nil {
			return err
		}
		found, err := a.describeQuotas(cmd.Context(), entity)
		if err != nil {
			return err
		}
		q := entityQuotas{DryRun: c.dryRun, Entity: entity}
		if len(found) > 0 {
			q.Quotas = found[0].Quotas
		}
		maps.DeleteFunc(q.Quotas, func(key string, _ float64) bool { return len(keys) > 0 && !keys[key] })
		if len(q.Quotas) == 0 {
			return fmt.Errorf("%s has no such quota; run chronos quota list to see the quotas", q.name())
		}
		if err := a.alterQuotas(cmd.Context(), q, true); err != nil {
			return err
		}
		return c.Printer(cmd).Result(q, "%s for %s: %s%s", c.deletedWord(), q.name(), q.values(),
			c.dryRunNote())
	})
	flags.register(cmd.Flags())
	commonflag.DryRun(cmd.Flags(), &c.dryRun)
	commonflag.AcceptYes(cmd.Flags())
	return cmd
}

// quotaKeys returns Kafka's names for quotas that are given by those names or by their flags.
func quotaKeys(words []string) (map[string]bool, error) {
	keys := map[string]bool{}
	for _, word := range words {
		i := slices.IndexFunc(quotaKinds, func(k quotaKind) bool {
			return sameWord(word, k.flag) || sameWord(word, k.key)
		})
		if i < 0 {
			return nil, usage.Errorf("unknown quota %q; want a name that chronos quota list shows, "+
				"such as produce-rate", word)
		}
		keys[quotaKinds[i].key] = true
	}
	return keys, nil
}

// describeQuotas returns the quotas of exactly one entity, or of all entities if entity is nil.
func (a admin) describeQuotas(
	ctx context.Context, entity map[string]*string,
) (all []entityQuotas, _ error) {
	request := kmsg.DescribeClientQuotasRequest{Strict: entity != nil}
	for kind, name := range entity {
		component := kmsg.DescribeClientQuotasRequestComponent{EntityType: kind, Match: name}
		if name == nil {
			component.MatchType = kmsg.QuotasMatchTypeDefault
		}
		request.Components = append(request.Components, component)
	}
	response, err := request.RequestWith(ctx, a)
	if err != nil {
		return nil, err
	}
	for _, entry := range response.Entries {
		q := entityQuotas{Entity: map[string]*string{}, Quotas: map[string]float64{}}
		for _, part := range entry.Entity {
			q.Entity[part.Type] = part.Name
		}
		for _, v := range entry.Values {
			q.Quotas[v.Key] = v.Value
		}
		all = append(all, q)
	}
	return all, responseError(response.ErrorCode, response.ErrorMessage)
}

// alterQuotas sets or removes the quotas in q. In a dry run the server only validates the change.
func (a admin) alterQuotas(ctx context.Context, q entityQuotas, remove bool) error {
	var entry kmsg.AlterClientQuotasRequestEntry
	for kind, name := range q.Entity {
		entry.Entity = append(entry.Entity,
			kmsg.AlterClientQuotasRequestEntryEntity{Type: kind, Name: name})
	}
	for key, value := range q.Quotas {
		entry.Ops = append(entry.Ops,
			kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: value, Remove: remove})
	}
	response, err := (&kmsg.AlterClientQuotasRequest{
		Entries: []kmsg.AlterClientQuotasRequestEntry{entry}, ValidateOnly: q.DryRun,
	}).RequestWith(ctx, a)
	if err != nil {
		return err
	}
	if len(response.Entries) != 1 {
		return fmt.Errorf("the response has %d results for one entity", len(response.Entries))
	}
	return responseError(response.Entries[0].ErrorCode, response.Entries[0].ErrorMessage)
}
