package security

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/prompt"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/accounts"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// passwordSource holds the flags that say where a new password comes from. No flag takes the
// password itself, because other users can see the arguments of a process.
type passwordSource struct {
	file, saveTo string
	prompt       bool
}

func (s *passwordSource) register(flags *pflag.FlagSet) {
	flags.Var(flagvalue.Text(&s.file, "file"), "password-file",
		"read the password from this file; - is the standard input (default: generate and print one)")
	flags.BoolVar(&s.prompt, "prompt", false, "ask for the password at the terminal")
	flags.Var(flagvalue.Text(&s.saveTo, "file"), "save-password",
		"write the generated password to this new file instead of printing it")
}

// read returns the new password.
func (s *passwordSource) read(cmd *cobra.Command) (string, error) {
	in, isFile := cmd.InOrStdin().(*os.File)
	switch {
	case s.prompt && s.file != "", s.saveTo != "" && (s.prompt || s.file != ""):
		return "", errors.New("give only one of --password-file, --prompt and --save-password")
	case s.prompt, s.file == "-" && isFile && output.IsTerminal(in):
		return promptTwice()
	case s.file == "-":
		password, err := profile.ReadSecret(cmd.InOrStdin())
		if err != nil {
			return "", fmt.Errorf("read the standard input: %w", err)
		}
		return password, nil
	case s.file != "":
		return profile.ReadSecretFile(s.file)
	default:
		return rand.Text(), nil
	}
}

func promptTwice() (string, error) {
	password, err := prompt.Password("New password")
	if err != nil {
		return "", err
	}
	again, err := prompt.Password("Repeat the password")
	if err == nil && again != password {
		err = errors.New("the passwords differ")
	}
	return password, err
}

// apply gives the user a new password. It returns the password if the command must print it.
func (s *passwordSource) apply(cmd *cobra.Command, a admin, user string) (toPrint string, _ error) {
	return s.save(cmd, func(password string) error {
		least, err := a.accounts().PasswordMinLength(cmd.Context())
		if err != nil {
			return err
		}
		if err := accounts.CheckLength(password, least); err != nil {
			return err
		}
		return a.accounts().SetPassword(cmd.Context(), user, password)
	})
}

// save passes the new password to set. It returns the password if the command must print it.
func (s *passwordSource) save(cmd *cobra.Command, set func(string) error) (string, error) {
	password, err := s.read(cmd)
	if err == nil && s.saveTo != "" { // The file comes first, so that its failure changes nothing.
		err = createFile(s.saveTo, []byte(password+"\n"), secretMode)
	}
	if err != nil {
		return "", usage.Errorf("%v", err)
	}
	if err := set(password); err != nil {
		if s.saveTo != "" {
			_ = os.Remove(s.saveTo) // The file would only block the next attempt.
		}
		return "", err
	}
	if *s != (passwordSource{}) {
		return "", nil
	}
	return password, nil
}
