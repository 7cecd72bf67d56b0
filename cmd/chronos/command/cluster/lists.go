package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

var errNotAList = errors.New("want numbers separated by commas, such as 4,5,6")

// parseList reads numbers that commas or spaces separate. Brackets may enclose them, as in JSON.
func parseList(text string) (numbers []int32, _ error) {
	isSeparator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	for word := range strings.FieldsFuncSeq(strings.Trim(text, "[] "), isSeparator) {
		n, err := strconv.ParseUint(word, 10, 31)
		if err != nil {
			return nil, errNotAList
		}
		numbers = append(numbers, int32(n))
	}
	return numbers, nil
}

// checkDistinct returns a usage error if a list of brokers or partitions has a duplicate.
func checkDistinct(numbers []int32, noun string) error {
	for i, n := range numbers {
		if slices.Contains(numbers[:i], n) {
			return usage.Errorf("%s %d is listed twice; list each %[1]s once", noun, n)
		}
	}
	return nil
}

// brokerArguments parses the arguments of a command that takes node IDs.
func brokerArguments(cmd *cobra.Command, args []string) ([]int32, error) {
	text := strings.Join(args, " ")
	nodes, err := parseList(text)
	if err != nil || len(nodes) == 0 {
		got := ""
		if text != "" {
			got = fmt.Sprintf(", not %.40q", text)
		}
		return nil, usage.Errorf("%s requires a node ID, such as 2%s; chronos cluster status lists "+
			"the brokers", cmd.CommandPath(), got)
	}
	return nodes, checkDistinct(nodes, "broker")
}

// listFlags parses the flags of one command whose values are lists. A list may continue in the
// arguments that follow its flag, because a shell splits --to 4, 5, 6 into four words.
type listFlags struct {
	cmd  *cobra.Command
	uses []listUse // in the order of the command line
}

// listUse is one occurrence of a flag.
type listUse struct {
	target  *[]int32
	numbers []int32
	after   int // the number of arguments before the flag
}

func (f *listFlags) add(target *[]int32, name, shorthand, help string) {
	f.cmd.Flags().VarP(&flagvalue.Value[[]int32]{
		Target: new([]int32), Kind: "list", Format: output.NodeList,
		Parse: func(text string) ([]int32, error) {
			numbers, err := parseList(text)
			if err == nil {
				f.uses = append(f.uses, listUse{target, numbers, f.cmd.Flags().NArg()})
			}
			return numbers, err
		},
	}, name, shorthand, help)
	usage.MarkRepeatable(f.cmd.Flags(), name)
}

// resolve fills the targets, and returns the arguments that belong to no list. args may begin with
// the values of --topic.
func (f *listFlags) resolve(args []string) (rest []string) {
	inserted, next := len(args)-f.cmd.Flags().NArg(), 0
	for i, use := range f.uses {
		rest, next = append(rest, args[next:inserted+use.after]...), inserted+use.after
		end := len(args)
		if i+1 < len(f.uses) {
			end = inserted + f.uses[i+1].after
		}
		*use.target = append(*use.target, use.numbers...)
		for ; next < end; next++ {
			more, err := parseList(args[next])
			if err != nil {
				break
			}
			*use.target = append(*use.target, more...)
		}
	}
	return append(rest, args[next:]...)
}
