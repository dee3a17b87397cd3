package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// secretCommands manage secrets and the key that seals them.
type secretCommands struct{ *session }

func (g secretCommands) command() *cobra.Command {
	return group("secret", "Manage passwords and keys for functions", g.setCommand(), g.listCommand(), g.deleteCommand(), g.rotateCommand())
}

// withSecret is withName for a name that may contain slashes.
func (g secretCommands) withSecret(work func(ctx context.Context, c *client.Client, app, name string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		app, name, qualified := strings.Cut(args[0], "/")
		if !qualified {
			app = g.appName
			name = args[0]
		}
		if strings.Contains(args[0], "=") {
			return usagef("do not pass the value as an argument, because other users can see command lines; run `covey secret set NAME`, which reads the value from standard input")
		} else if err := state.CheckSecretName(name); err != nil {
			return &usageError{err}
		}
		return g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error { return work(cmd.Context(), c, app, name) })(cmd, args)
	}
}

func (g secretCommands) setCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "set [APP/]NAME", Short: "Create a secret or change its value",
		Long: `Read a value of up to 32 KiB from a hidden prompt, standard input or a file. No command shows it again.

Standard input is text, in UTF-8 or UTF-16. Covey stores it as UTF-8, without a byte order mark, and drops
the newline after a single line. --from-file stores any bytes unchanged.

A function gets the secrets that its covey.yaml lists under secrets or secretFiles. A new value
replaces its instances gradually, without a deploy. If NAME has a slash, write APP/NAME.

The command returns once no new call can get the old value. It fails if a function cannot start with
the new one, or if a node that may have the old one is unreachable. The new value stays stored.`,
		Example: "  covey secret set shop/DB_URL\n  pass show stripe | covey secret set shop/STRIPE_KEY\n  covey secret set shop/TLS_KEY --from-file key.pem",
		Args:    exactly(1, "NAME, without the value"), ValidArgsFunction: g.resource().names(),
		RunE: g.withSecret(func(ctx context.Context, c *client.Client, app, name string) error {
			value, err := g.readValue(ctx, file, name)
			if err != nil {
				return usagef("read the value: %w", err)
			}
			if err := c.PutSecret(ctx, app, name, value); err != nil {
				return fmt.Errorf("set secret %s: %w", name, err)
			}
			g.say("set secret %s/%s (%d bytes)", app, name, len(value))
			return nil
		}),
	}
	cmd.Flags().StringVar(&file, "from-file", "", "file whose exact bytes are the value, or - for standard input")
	return cmd
}

// readValue reads enough for the cluster to notice an oversized value.
func (g secretCommands) readValue(ctx context.Context, file, name string) ([]byte, error) {
	const enough = state.MaxSecretBytes + 3
	if file == "-" {
		return io.ReadAll(io.LimitReader(g.env.Stdin, enough))
	} else if file != "" {
		f, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return io.ReadAll(io.LimitReader(f, enough))
	}
	if in, ok := g.env.Stdin.(*os.File); ok && terminal(in) {
		fmt.Fprintf(g.env.Stderr, "Value of %s: ", name)
		defer fmt.Fprintln(g.env.Stderr)
		return readHidden(ctx, in)
	}
	value, err := io.ReadAll(io.LimitReader(textfile.NewReader(g.env.Stdin), enough))
	if errors.Is(err, textfile.ErrEncoding) {
		return nil, fmt.Errorf("%w, or pass a binary value with --from-file FILE or --from-file -", err)
	}
	if line, ok := bytes.CutSuffix(value, []byte("\n")); ok && !bytes.Contains(line, []byte("\n")) {
		value = bytes.TrimSuffix(line, []byte("\r"))
	}
	return value, err
}

// readHidden reads a line without echo. It restores the terminal even after an interrupt.
func readHidden(ctx context.Context, in *os.File) ([]byte, error) {
	before, err := term.GetState(int(in.Fd()))
	if err != nil {
		return nil, err
	}
	var line []byte
	done := make(chan error, 1)
	go func() { // after an interrupt, it ends with the process
		var err error
		line, err = term.ReadPassword(int(in.Fd()))
		done <- err
	}()
	select {
	case err := <-done:
		if err != nil {
			return nil, err
		}
		rest, err := drainTerminal(in)
		if len(bytes.TrimSpace(rest)) > 0 || len(line) >= maxTerminalLine {
			return nil, errors.New("the prompt takes one short line; use --from-file or standard input")
		}
		return line, err
	case <-ctx.Done():
		if err := term.Restore(int(in.Fd()), before); err != nil {
			return nil, err
		}
		return nil, errDeclined
	}
}

// maxTerminalLine is where Linux silently cuts a line.
const maxTerminalLine = 4095

// drainTerminal reads until the input pauses. Otherwise the shell would run the rest of a pasted
// key, and keep it in its history.
func drainTerminal(in *os.File) (rest []byte, err error) {
	fd := int(in.Fd())
	before, err := term.MakeRaw(fd) // the last line may be incomplete
	if err != nil {
		return nil, err
	}
	defer func() {
		if restoreErr := term.Restore(fd, before); err == nil {
			err = restoreErr
		}
	}()
	for buf := make([]byte, 4096); len(rest) <= state.MaxSecretBytes; {
		var ready unix.FdSet
		ready.Set(fd)
		n, err := unix.Select(fd+1, &ready, nil, nil, &unix.Timeval{Usec: 100_000})
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || n == 0 {
			return rest, err
		}
		if n, err = in.Read(buf); err != nil {
			return rest, err
		}
		rest = append(rest, buf[:n]...)
	}
	return rest, nil
}

func (g secretCommands) listCommand() *cobra.Command {
	return g.resource().listCommand("List an app's secrets, without their values", []string{"APP", "NAME", "UPDATED", "USED BY"}, func(t *table, s wire.Secret) {
		t.row(s.App, s.Name, s.Updated, cmp.Or(strings.Join(s.UsedBy, ", "), "-"))
	})
}

func (g secretCommands) deleteCommand() *cobra.Command {
	return g.destructive(&cobra.Command{
		Use: "delete [APP/]NAME", Short: "Delete a secret that no function uses",
		Example: "  covey secret delete shop/DB_URL",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.resource().names(),
		RunE: g.withSecret(func(ctx context.Context, c *client.Client, app, name string) error {
			if err := c.DeleteSecret(ctx, app, name); err != nil {
				return fmt.Errorf("delete secret %s: %w", name, err)
			}
			g.say("deleted secret %s/%s", app, name)
			return nil
		}),
	}, "delete secret %s")
}

func (g secretCommands) rotateCommand() *cobra.Command {
	return &cobra.Command{
		Use: "rotate-key", Short: "Replace the key that seals all secrets",
		Long: `Replace the sealing key, which encrypts secrets, variables and access keys on disk. Every voter
must be reachable. Calls continue, and an interrupted rotation can be repeated.

All instances are replaced gradually, because their AWS credentials derive from the key.
URLs that functions have presigned stop working. Earlier backups remain restorable.`,
		Example: "  covey secret rotate-key", Args: none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			r, err := c.RotateKey(cmd.Context())
			if err != nil {
				return fmt.Errorf("rotate the sealing key: %w", err)
			}
			if g.json() {
				return g.printJSON(r)
			}
			g.say("rotated the sealing key; values sealed again: %d", r.Resealed)
			return nil
		}),
	}
}

func (g secretCommands) resource() resourceCommands[wire.Secret] {
	return resourceCommands[wire.Secret]{
		session: g.session, kind: "secret", list: (*client.Client).Secrets, name: func(s wire.Secret) string { return s.App + "/" + s.Name },
	}
}
