package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// loginCommand is `covey login`.
func loginCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use:   "login ADDRESS...",
		Short: "Store a cluster's address, CA and token for later commands",
		Long: `Check a token with a cluster, and store both as the current context. The context is named
after the first host, unless you pass --context. It also stores the addresses of the
other nodes, which commands use while the given ones are down.

The token comes from --token-file, COVEY_TOKEN or standard input. It includes the hash of
the cluster's CA, so covey verifies the node before it sends the token. If another private
CA issued the node's certificate, pass that CA with --ca.

Contexts are stored in ~/.config/covey/contexts.yaml, which only you can read.`,
		Example: `  covey login 10.0.0.7:7070
  covey login node-1:7070 node-2:7070 --context production --token-file deploy.token`,
		Args: between(1, 100, "the HOST:PORT of one or more nodes"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return sess.login(cmd, strings.Split(strings.Join(args, ","), ","))
		},
	}
}

func (s *session) login(cmd *cobra.Command, addresses []string) error {
	contexts, err := s.readContexts()
	if err != nil {
		return err
	}
	stored := clusterContext{Addresses: addresses}
	if stored.Token, err = s.secret(nil); err == nil && stored.Token == "" {
		stored.Token, err = s.askToken(cmd.Context())
	} else if s.tokenFile == "" {
		s.say("using the token in COVEY_TOKEN")
	}
	if err != nil {
		return err
	}
	if stored.CA, err = s.readCA(); err != nil {
		return err
	}
	c, err := stored.connect(client.DefaultConfig())
	if err != nil {
		return err
	}
	defer c.Close()
	ca, inUse, err := c.CA(cmd.Context())
	if err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	// A token without the read scope is denied, which shows that it is valid.
	endpoints, err := c.Endpoints(cmd.Context())
	if refusal, ok := errors.AsType[*client.Error](err); err != nil && (!ok || refusal.Code != wire.CodeDenied) {
		return fmt.Errorf("log in: %w", err)
	}
	if err != nil && len(addresses) == 1 {
		s.say("note: this token may not list the other nodes; pass several addresses to keep working while one is down")
	}
	stored.Addresses = c.Addresses()
	if inUse {
		stored.CA = string(ca)
	}
	for _, e := range endpoints {
		if !stored.knows(e.URL) {
			stored.Fallbacks = append(stored.Fallbacks, e.URL)
		}
	}
	first, _ := url.Parse(stored.Addresses[0]) // the client has parsed it
	contexts.Current = cmp.Or(s.context, first.Hostname())
	if contexts.Contexts == nil {
		contexts.Contexts = map[string]clusterContext{}
	}
	contexts.Contexts[contexts.Current] = stored
	if err := contexts.save(); err != nil {
		return err
	}
	s.say("logged in to %s; the current context is %s", first, contexts.Current)
	if len(stored.Fallbacks) > 0 {
		s.say("if it is down, commands use the other nodes; log in again after you replace them")
	}
	s.warnOfOverride()
	return nil
}

// askToken reads a line from standard input. On a terminal it prompts and hides the input.
func (s *session) askToken(ctx context.Context) (string, error) {
	read := func() ([]byte, error) { return bufio.NewReader(textfile.NewLineReader(s.env.Stdin)).ReadBytes('\n') }
	if terminal(s.env.Stdin) {
		fd := int(s.env.Stdin.(*os.File).Fd())
		if state, err := term.GetState(fd); err == nil {
			defer func() { _ = term.Restore(fd, state) }() // an interrupt would leave the echo off
		}
		fmt.Fprint(s.env.Stderr, "Token: ")
		defer s.say("")
		read = func() ([]byte, error) { return term.ReadPassword(fd) }
	}
	answer := make(chan string, 1)
	var readErr error
	go func() { // after an interrupt, it ends with the process
		var line []byte
		line, readErr = read()
		answer <- strings.TrimSpace(string(line))
	}()
	select {
	case token := <-answer:
		if errors.Is(readErr, textfile.ErrEncoding) {
			return "", usagef("read the token: %w", readErr)
		} else if token == "" {
			return "", usagef("no token was given; create one on a node with: sudo covey token create --scope deploy")
		}
		return token, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
